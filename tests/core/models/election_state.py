"""Defines the state and invariants of the election model, which has three nodes and a register.

What the model leaves out, and why that is safe:

* `seq` and `round` are only ever compared. The model keeps only whether a node has seen the newest
  register (`current`), and whether a vote is for the running election (a new election clears the
  votes). So elections, cancellations and restarts are not bounded in number.
* A crash leaves a node able to start again at any time, and one that stays down does nothing: so
  crashes are not bounded either. `Election.fails` says what a crash loses.
* A commit counts as acknowledged as soon as enough members have flushed it. Acknowledging the same
  commit later, also after a seal, is a weaker requirement, so late acknowledgements are covered.
* A node that has seen an election while its walreceiver is still there behaves like one that has
  not seen it: seal and vote are one step, at the moment the walreceiver is gone.
* An early vote always refers to the newest register. A vote for an older register does not count,
  and its member only stays sealed until it sees the next.
* A CAS without a reply waits in `slot` and may land until another one has landed. Its sender treats
  it as failed, and continues from the register that it sees.
* PostgreSQL counts standbys by name, not by incarnation, and so does `acknowledge`.
"""

from functools import cache
from typing import Any, NamedTuple


class Rule(NamedTuple):
    """Acknowledged means: flushed on `writer` and on `k` of `members` (incarnations)."""

    writer: int
    k: int
    members: tuple[int, ...]


class Register(NamedTuple):
    """The last sync set is the one being applied, the older ones may still cover something."""

    term: int
    primary: int
    rules: tuple[Rule, ...]
    electing: bool
    retired: int = 0  # no more commits are acknowledged under this many of the first sync sets
    end: tuple[int, int] | None = None  # the timeline and LSN at which their commits end


class Vote(NamedTuple):
    """A member key: the promise of this incarnation to take no WAL of earlier rounds."""

    incarnation: int
    timeline: int
    lsn: int


STANDBY, PRIMARY = 0, -1  # any other role is a term: promotion to it was asked for, not yet done
SEALED = Register(0, -1, (), True)


class Node(NamedTuple):
    """Durable: incarnation, WAL, seen (but for `lost`). The vote is in the DCS."""

    incarnation: int  # name + 10 * how often it was recreated
    log: tuple[int, ...]  # 10 * timeline + n; n = 0: the promotion and its barrier
    seen: Register  # the newest register seen; an electing one is the seal
    current: bool  # no newer register exists
    lost: Register | None  # what a crash goes back to when `seen` was not fsynced (a bug)
    role: int
    names: Rule | None  # synchronous_standby_names of a primary, or of one to be
    barrier: int  # the LSN that `names` must confirm before older sync sets go; 0: it has
    source: int  # the node that its walreceiver streams from; -1: no walreceiver
    vote: Vote | None


class State(NamedTuple):
    """`writes`, `recreations` and `changes` (of the sync set) are what may still happen."""

    register: Register
    slot: Register | None
    nodes: tuple[Node, ...]
    acked: frozenset[int]
    writes: int
    recreations: int
    changes: int


@cache
def name(incarnation: int) -> str:
    return "abc"[incarnation % 10] + "'" * (incarnation // 10)


def timeline(log: tuple[int, ...]) -> int:
    return log[-1] // 10


def start(writes: int, recreations: int, changes: int) -> State:
    """Node a is primary in term 1; b and c stream from it."""
    rule = Rule(0, 1, (1, 2))
    register = Register(1, 0, (rule,), False)
    a = Node(0, (10,), register, True, None, PRIMARY, rule, 0, -1, None)
    b, c = (a._replace(incarnation=i, role=STANDBY, names=None, source=0) for i in (1, 2))
    return State(register, None, (a, b, c), frozenset((10,)), writes, recreations, changes)


_changed = cache(Node._replace)
"""Millions of states consist of a few thousand different nodes."""


def put(s: State, i: int, **changes: Any) -> State:
    """Change one node. A primary that stops disconnects its standbys."""
    node = _changed(s.nodes[i], **changes)
    nodes = list(s.nodes)
    nodes[i] = node
    if s.nodes[i].role == PRIMARY and node.role != PRIMARY:
        nodes = [_changed(n, source=-1) if n.source == i else n for n in nodes]
    return State(s.register, s.slot, tuple(nodes), s.acked, s.writes, s.recreations, s.changes)


def cas(s: State, new: Register, author: int = -1, **changes: Any) -> State:
    """Store `new`: only its author has seen it, and no pending CAS can succeed any more."""
    nodes = [_outdated(n, new.electing) for n in s.nodes]
    if author >= 0:
        nodes[author] = _changed(nodes[author], seen=new, current=True, lost=None, **changes)
    return State(new, None, tuple(nodes), s.acked, s.writes, s.recreations, s.changes)


def last_set_only(r: Register) -> Register:
    return r._replace(rules=r.rules[-1:], retired=0, end=None)


@cache
def _outdated(n: Node, electing: bool) -> Node:
    """Keep only the parts of an old register that still matter, and votes only during an
    election."""
    vote = n.vote if electing else None
    if n.current:
        old = SEALED if n.seen.electing else last_set_only(n.seen)
        return n._replace(current=False, seen=old, vote=vote)
    return n if n.vote == vote else n._replace(vote=vote)


def acknowledge(s: State, j: int) -> State:
    """Acknowledge the commits on primary j's timeline that its standby names release by now."""
    p = s.nodes[j]
    flushed = _flushed(s, j)
    assert p.names
    if len(flushed) < p.names.k:
        return s
    upto = flushed[p.names.k - 1]
    if p.barrier and upto >= p.barrier:
        s = put(s, j, barrier=0)
    now = {e for e in p.log[:upto] if e // 10 == timeline(p.log)}
    return s if now <= s.acked else s._replace(acked=s.acked | now)


def _flushed(s: State, j: int) -> list[int]:
    """LSNs of the standbys that are streaming from j and stand in its names, highest first."""
    names = s.nodes[j].names
    assert names
    members = {m % 10 for m in names.members}
    return sorted(
        (len(n.log) for i, n in enumerate(s.nodes) if n.source == j and i in members), reverse=True
    )


def mirror(s: State) -> State:
    """Return the state in which b and c have changed places."""
    a, b, c = map(_mirrored_node, s.nodes)
    register, slot = _mirrored_register(s.register), s.slot and _mirrored_register(s.slot)
    return State(register, slot, (a, c, b), s.acked, s.writes, s.recreations, s.changes)


def _other(incarnation: int) -> int:
    return incarnation + {1: 1, 2: -1}.get(incarnation % 10, 0)


def _mirrored_rule(rule: Rule) -> Rule:
    members = sorted(map(_other, rule.members), key=name)
    return Rule(_other(rule.writer), rule.k, tuple(members))


@cache
def _mirrored_register(r: Register) -> Register:
    return r._replace(primary=_other(r.primary), rules=tuple(map(_mirrored_rule, r.rules)))


@cache
def _mirrored_node(n: Node) -> Node:
    return n._replace(
        incarnation=_other(n.incarnation),
        seen=_mirrored_register(n.seen),
        lost=n.lost and _mirrored_register(n.lost),
        names=n.names and _mirrored_rule(n.names),
        source=_other(n.source),
        vote=n.vote and n.vote._replace(incarnation=_other(n.vote.incarnation)),
    )


def broken(s: State) -> str | None:
    """The invariants. Missing means: an acknowledged commit of an earlier term is not there."""
    acking, timelines = 0, list[int]()
    for i, n in enumerate(s.nodes):
        if n.incarnation == s.register.primary and timeline(n.log) < s.register.term:
            for e in s.acked.difference(n.log):
                if e // 10 < s.register.term:
                    return f"S4: {name(n.incarnation)} was elected without {e}"
        if n.role != PRIMARY:
            continue
        for e in s.acked.difference(n.log):
            if e // 10 < timeline(n.log):
                return f"S1: {name(n.incarnation)} serves without {e}"
        assert n.names
        if n.names.writer != n.incarnation or timeline(n.log) in timelines:
            return f"S5: timeline {timeline(n.log)} has two writers"
        timelines.append(timeline(n.log))
        acking += len(_flushed(s, i)) >= n.names.k
    return "S2: two nodes can acknowledge" if acking > 1 else None
