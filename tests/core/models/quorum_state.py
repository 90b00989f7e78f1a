"""Defines the state and invariants of the quorum model, which has up to five nodes and `ANY 2`.

What the model leaves out beyond election_state.py, and why that is safe:

* An election is one step, in which all voters seal. A voter that seals earlier gets no more WAL
  from then on, so it behaves like a slow standby.
* A CAS whose reply is lost is modelled as a write that its sender has not seen yet, and a CAS that
  is stored late as one that is sent late. A primary that has not seen a sync set keeps its old
  synchronous_standby_names.
* A primary sees a sync set, applies it and begins a barrier in one step, which may come late.
* Which node is which does not matter: `normal` sorts them, so that a state stands for all those
  that differ in names only.
* sync_set_change.py models the mix of old and new standby names during a reload.
"""

from functools import cache
from typing import Any, NamedTuple


class Rule(NamedTuple):
    """Acknowledged means: flushed on `writer` and on `k` of `members`."""

    writer: int
    k: int
    members: frozenset[int]


Rules = tuple[Rule, ...]


class Node(NamedTuple):
    """Durable: WAL and follows."""

    log: tuple[int, ...]  # 10 * timeline + n; n = 0: the promotion
    follows: int  # the term whose primary it takes WAL from; 0: sealed
    names: Rule | None = None  # of a running primary
    barrier: int = 0  # the LSN that `names` must confirm before older sync sets go; 0: done
    closed: bool = False  # stopped as a primary, its shutdown checkpoint is its last record


class State(NamedTuple):
    """The register (it is not electing), the nodes, and what may still happen."""

    term: int
    primary: int
    rules: Rules
    nodes: tuple[Node, ...]
    acked: frozenset[int]
    writes: int
    changes: int
    stops: int = 0
    slot: Rule | None = None  # a handover whose reply is lost: the successor's sync set


def timeline(log: tuple[int, ...]) -> int:
    return log[-1] // 10


def start(nodes: int, k: int, members: int, writes: int, changes: int) -> State:
    """Node 0 is primary in term 1, the others stream from it, the first of them are members."""
    rule = Rule(0, min(k, members), frozenset(range(1, 1 + members)))
    standbys = (Node((10,), 1),) * (nodes - 1)
    all_nodes = (Node((10,), 0, rule), *standbys)
    return normal(State(1, 0, (rule,), all_nodes, frozenset((10,)), writes, changes))


def cas(s: State, **changes: Any) -> State:
    """The register changes: a CAS that expects it as it was can land no more."""
    return s._replace(slot=None, **changes)


changed = cache(Node._replace)
"""Millions of states consist of a few thousand different nodes."""


def put(s: State, i: int, **changes: Any) -> State:
    nodes = list(s.nodes)
    nodes[i] = changed(nodes[i], **changes)
    return State(s.term, s.primary, s.rules, tuple(nodes), *s[4:])


def streaming(s: State, j: int) -> list[int]:
    """Return the nodes that stream from primary j: they are unsealed, and their WAL is a prefix."""
    log = s.nodes[j].log
    return [
        i
        for i, n in enumerate(s.nodes)
        if n.follows == timeline(log) and n.names is None and n.log == log[: len(n.log)]
        and i != j
    ]  # fmt: skip


def acknowledge(s: State, j: int, barrier_by_one: bool = False) -> State:
    """Acknowledge the commits on primary j's timeline that its standby names release by now."""
    p = s.nodes[j]
    assert p.names
    lsns = sorted(len(s.nodes[i].log) for i in streaming(s, j) if i in p.names.members)
    if p.barrier and (upto_one := lsns[-1:]) and barrier_by_one and upto_one[0] >= p.barrier:
        s = put(s, j, barrier=0)
    if len(lsns) < p.names.k:
        return s
    upto = lsns[-p.names.k] if p.names.k else len(p.log)
    if p.barrier and upto >= p.barrier:
        s = put(s, j, barrier=0)
    now = {e for e in p.log[:upto] if e // 10 == timeline(p.log)}
    return s if now <= s.acked else s._replace(acked=s.acked | now)


def broken(s: State) -> str | None:
    acking = 0
    for i, n in enumerate(s.nodes):
        appointed = i == s.primary and timeline(n.log) < s.term
        for e in s.acked.difference(n.log) if appointed or n.names else ():
            if appointed or e // 10 < timeline(n.log):
                return f"S1: {show(s, i)} is primary without {e}"
        if n.names:
            members = [m for m in streaming(s, i) if m in n.names.members]
            acking += len(members) >= n.names.k
    return "S2: two nodes can acknowledge" if acking > 1 else None


def show(s: State, *ids: int) -> str:
    """Nodes by what they have, since states do not keep their names."""
    last = s.rules[-1]
    titles = [_title(i == s.primary, i in last.members, s.nodes[i].log) for i in ids]
    return "+".join(sorted(titles)) or "nobody"


@cache
def _title(is_primary: bool, is_member: bool, log: tuple[int, ...]) -> str:
    role = "primary" if is_primary else "member" if is_member else "node"
    return f"{role} at {timeline(log)}/{len(log)}"


def normal(s: State) -> State:
    """The one state that stands for all that differ from it in nothing but the nodes' names."""
    names = [rule for _, rule in sorted([(n.log, n.names) for n in s.nodes if n.names])]
    roles = _roles((*s.rules, *names, *((s.slot,) if s.slot else ())), len(s.nodes))
    looks = [
        (i != s.primary, n.log, n.follows, n.names is None, n.barrier, n.closed, roles[i])
        for i, n in enumerate(s.nodes)
    ]
    if looks == sorted(looks):
        return s
    order = tuple(sorted(range(len(looks)), key=looks.__getitem__))
    nodes = [s.nodes[i] for i in order]
    nodes = [changed(n, names=_renamed((n.names,), order)[0]) if n.names else n for n in nodes]
    return State(s.term, order.index(s.primary), _renamed(s.rules, order), tuple(nodes), *s[4:])


@cache
def _roles(rules: Rules, nodes: int) -> list[tuple[int, ...]]:
    return [tuple((r.writer == i) + 2 * (i in r.members) for r in rules) for i in range(nodes)]


@cache
def _renamed(rules: Rules, order: tuple[int, ...]) -> Rules:
    to = order.index
    return tuple(Rule(to(r.writer), r.k, frozenset(map(to, r.members))) for r in rules)
