"""Defines the state and the invariants of the model of DCS data loss.

What the model leaves out, and why that is safe:

* `seq` and `round` are only compared; `normal` keeps their order, and the gaps up to a limit. So
  elections, cancellations, restarts and crashes are not bounded in number.
* A node that is down takes no step, for as long as it likes. A peer that does not report its copy
  of the register is treated like one whose heartbeat was lost.
* A node that sees an election seals and votes in one step. The election model has the separate
  steps.
* A write counts as acknowledged as soon as enough members have flushed it. A barrier (a test
  commit) succeeds once all WAL from before the change of synchronous_standby_names is acknowledged
  under the new value.
* A CAS without a reply waits in `slot`. It is dropped when the DCS loses its data, as sessions are.
* Whether a peer has noticed the data loss is determined only when that peer is counted, because
  reading the DCS changes no state.
"""

from functools import cache
from typing import Any, NamedTuple

ELSEWHERE = 100


class Rule(NamedTuple):
    """Acknowledged means: flushed on `writer` and on `k` of `members` (incarnations)."""

    writer: int
    k: int
    members: tuple[int, ...] = ()

    def satisfied(self, holders: frozenset[int]) -> bool:
        have = sum(m in holders for m in self.members)
        return self.writer in holders or have >= len(self.members) - self.k + 1


class Register(NamedTuple):
    """`cluster`: the system identifier; 0 and term 0: somebody claims to be creating one. `life`
    is not in the real one: the DCS's life that it was written in (ELSEWHERE: in another DCS)."""

    seq: int
    round: int
    term: int
    primary: int
    rules: tuple[Rule, ...]
    electing: bool = False
    cluster: int = 1
    life: int = 0


class Vote(NamedTuple):
    """What other members remember, possibly after it has expired."""

    incarnation: int
    round: int
    timeline: int
    lsn: int
    cluster: int
    life: int


class Slot(NamedTuple):
    """A CAS whose reply is lost; `where`: which DCS."""

    expected: Register | None
    register: Register
    where: int = 0


class Node(NamedTuple):
    """Durable: all but `serving`, `names` and `barrier`."""

    incarnation: int  # name + 10 * how often it was recreated
    log: tuple[int, ...]  # 100 * cluster + 10 * timeline + n; n = 0: the promotion and its barrier
    seen: Register | None  # its copy: the newest register seen; an electing one is the seal
    heir: int = -1  # to whom it tried to hand over from `seen`; -1: to nobody
    early: bool = False  # whether it has sealed and voted under `seen`, without an election
    names: Rule | None = None  # of a running primary
    barrier: int = 0  # the LSN that `names` must confirm before older sync sets go; 0: done
    where: int = 0  # the DCS that it is pointed at
    said: Register | None = None  # what it held when it last told of a loss (a bug)


class State(NamedTuple):
    """`dcs`: the DCS, and an empty one that a member may be pointed at by mistake. `losses`,
    `writes` and `changes` (of the sync set) are what may still happen."""

    dcs: tuple[Register | None, Register | None]
    slot: Slot | None
    nodes: tuple[Node, ...]
    acked: frozenset[int]
    votes: frozenset[Vote]
    losses: int = 0
    writes: int = 0
    changes: int = 0
    backup: Register | None = None
    life: int = 0
    flaw: str = ""


@cache
def name(incarnation: int) -> str:
    return "abcd"[incarnation % 10] + "'" * (incarnation // 10)


def timeline(log: tuple[int, ...]) -> int:
    return log[-1] % 100 // 10 if log else 0


def seq_of(register: Register | None) -> int:
    return register.seq if register else 0


def start(nodes: int, blank: int, alone: bool) -> State:
    """Node a is primary in term 1, the others stream from it (`alone`: not yet in the sync set)."""
    others = tuple(range(1, nodes))
    rule = Rule(0, 0) if alone else Rule(0, 1, others)
    register = Register(1, 0, 1, 0, (rule,))
    a = Node(0, (110,), register, names=rule)
    members = [a._replace(incarnation=i, names=None) for i in others]
    blanks = [Node(nodes + i, (), None) for i in range(blank)]
    all_nodes = (a, *members, *blanks)
    acked, votes = frozenset((110,)), frozenset[Vote]()
    return State((register, None), None, all_nodes, acked, votes)


_changed = cache(Node._replace)
"""Millions of states consist of a few thousand different nodes."""


def put(s: State, i: int, **changes: Any) -> State:
    nodes = list(s.nodes)
    nodes[i] = _changed(nodes[i], **changes)
    return State(s.dcs, s.slot, tuple(nodes), *s[3:])


def put_dcs(s: State, where: int, register: Register | None) -> State:
    main, other = s.dcs
    return s._replace(dcs=(main, register) if where else (register, other))


def is_in_office(n: Node) -> bool:
    """Whether the node is the primary of its own copy, and was promoted."""
    r = n.seen
    return r is not None and r.primary == n.incarnation and timeline(n.log) == r.term > 0


def followers(s: State, j: int) -> list[Node]:
    """Return the nodes that stream from primary j: their copy names it, and their WAL is a
    prefix."""
    p = s.nodes[j]
    return [
        n
        for i, n in enumerate(s.nodes)
        if i != j and n.seen and n.log and not n.names and not n.seen.electing and not n.early
        and n.seen.primary == p.incarnation and n.seen.term == timeline(p.log)
        and n.log == p.log[: len(n.log)]
    ]  # fmt: skip


def acknowledge(s: State, j: int) -> State:
    """Acknowledge the commits on primary j's timeline that its standby names release by now."""
    p = s.nodes[j]
    assert p.names
    lsns = [len(n.log) for n in followers(s, j) if n.incarnation in p.names.members]
    if len(lsns) < p.names.k:
        return s
    upto = sorted(lsns)[-p.names.k] if p.names.k else len(p.log)
    if p.barrier and upto >= p.barrier:
        s = put(s, j, barrier=0)
    now = {e for e in p.log[:upto] if e % 100 // 10 == timeline(p.log)}
    return s if now <= s.acked else s._replace(acked=s.acked | now)


def broken(s: State) -> str | None:
    """The invariants, within each cluster that any member made."""
    if s.flaw:
        return s.flaw
    acking = list[int]()
    for j, n in enumerate(s.nodes):
        r = s.dcs[0]
        appointed = r and not r.electing and r.primary == n.incarnation and r.seq >= seq_of(n.seen)
        cluster = n.log[-1] // 100 if n.log else 0
        for e in s.acked.difference(n.log) if appointed or n.names else ():
            later = appointed or e % 100 // 10 < timeline(n.log)
            if later and e // 100 == (r.cluster if appointed and r else cluster):
                return f"S1: {name(n.incarnation)} is primary without {e}"
        if n.names:
            members = [m for m in followers(s, j) if m.incarnation in n.names.members]
            acking += [cluster] * (len(members) >= n.names.k)
    return "S2: two nodes can acknowledge" if len(acking) > len(set(acking)) else None


Numbers = tuple[tuple[int, int], ...]
"""Pairs of a number and the small one that replaces it. A number that stays has no pair."""


def normal(s: State, gap: int) -> State:
    """The same state with small numbers; votes that no election can count any more are dropped."""
    seen = [n.seen for n in s.nodes]
    registers = [r for r in (*s.dcs, s.backup, *(s.slot[:2] if s.slot else ()), *seen) if r]
    seqs = _small(frozenset([r.seq for r in registers]), gap)
    rounds = _small(frozenset([one.round for one in (*registers, *s.votes)]), gap)
    if not seqs and not rounds:
        return s
    return s._replace(
        dcs=(_renumbered(s.dcs[0], seqs, rounds), _renumbered(s.dcs[1], seqs, rounds)),
        slot=s.slot and _renumbered_slot(s.slot, seqs, rounds),
        nodes=tuple([_renumbered_node(n, seqs, rounds) for n in s.nodes]),
        votes=_renumbered_votes(s.votes, rounds),
        backup=_renumbered(s.backup, seqs, rounds),
    )


@cache
def _small(values: frozenset[int], gap: int) -> Numbers:
    to, before, at = dict[int, int](), 0, 0
    for value in sorted(values):
        at += min(value - before, gap)
        to[value], before = at, value
    return tuple((value, small) for value, small in to.items() if value != small)


@cache
def _renumbered(r: Register | None, seqs: Numbers, rounds: Numbers) -> Register | None:
    return r and r._replace(
        seq=dict(seqs).get(r.seq, r.seq), round=dict(rounds).get(r.round, r.round)
    )


def _renumbered_slot(slot: Slot, seqs: Numbers, rounds: Numbers) -> Slot:
    new = _renumbered(slot.register, seqs, rounds)
    assert new
    return Slot(_renumbered(slot.expected, seqs, rounds), new, slot.where)


@cache
def _renumbered_node(n: Node, seqs: Numbers, rounds: Numbers) -> Node:
    return n._replace(
        seen=_renumbered(n.seen, seqs, rounds), said=_renumbered(n.said, seqs, rounds)
    )


@cache
def _renumbered_votes(votes: frozenset[Vote], rounds: Numbers) -> frozenset[Vote]:
    return frozenset(v._replace(round=dict(rounds).get(v.round, v.round)) for v in votes)
