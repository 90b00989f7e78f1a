"""Compares WAL positions across timelines, using the register's history of terms. A term's number
is its timeline's number."""

from enum import Enum

from pgregent.core.types.register import NOBODY, Position, Register, Term

MAX_TERMS = 32
"""How many terms the register keeps. A member whose WAL ends in an older one is cloned."""


class Rejoin(Enum):
    """What brings a data directory onto the current term's timeline."""

    FOLLOW = "follow"
    REWIND = "rewind"
    CLONE = "clone"


def fork_from(register: Register, timeline: int) -> Term | None:
    """The term that forked from `timeline` on the way to the current timeline; its `start` is the
    LSN of the fork. None if `timeline` is not a known ancestor of the current timeline."""
    by_term = {t.term: t for t in register.terms}
    current = by_term.get(register.term)
    while current is not None:
        if current.parent == timeline:
            return current
        current = by_term.get(current.parent)
    return None


def timeline_at(register: Register, timeline: int, lsn: int) -> int:
    """The timeline of the WAL just before `lsn`, in WAL that has reached `timeline`."""
    by_term = {t.term: t for t in register.terms}
    while (term := by_term.get(timeline)) is not None and term.parent and lsn <= term.start:
        timeline = term.parent
    return timeline


def extends(register: Register, longer: Position, shorter: Position) -> bool:
    """Whether the WAL up to `shorter` is a prefix of the WAL up to `longer`, by the register's
    terms."""
    if longer.timeline == shorter.timeline:
        return longer.lsn >= shorter.lsn
    by_term = {t.term: t for t in register.terms}
    current = by_term.get(longer.timeline)
    while current is not None and current.parent != shorter.timeline:
        current = by_term.get(current.parent)
    return current is not None and shorter.lsn <= current.start


def rejoin(register: Register, position: Position) -> Rejoin:
    """Whether a member whose WAL ends at `position` can follow the primary, or needs a rewind or a
    clone. On the current timeline it can always follow, since only the primary writes there."""
    if position.timeline == register.term:
        return Rejoin.FOLLOW
    left = fork_from(register, position.timeline)
    if left is not None and position.lsn <= left.start:
        return Rejoin.FOLLOW
    only_copy = may_be_only_copy(register, position.timeline)
    return Rejoin.CLONE if only_copy else Rejoin.REWIND


def may_be_only_copy(register: Register, timeline: int) -> bool:
    """Whether WAL that ends on `timeline`, past the fork, may have the only copy of commits whose
    loss the operator accepted. Such WAL is set aside by a clone, not rewound in place."""
    if timeline not in {t.term for t in register.terms if t.primary != NOBODY}:
        # The term is from a register that was lost with the DCS, too old to be in this one, or from
        # before the backup that the cluster was created from.
        return True
    return loss_accepted_after(register, timeline)


def loss_accepted_after(register: Register, timeline: int) -> bool:
    """Whether the operator has accepted a loss of commits since `timeline` began."""
    return any(is_accepted_loss(t) and t.term > timeline for t in register.terms)


def accepted_loss(term: int, start: int, why: str, at: float) -> Term:
    """The history entry which records that the operator accepted a loss of commits. It is a term
    without a primary, just before the new primary's term. `start` is that primary's end of WAL."""
    return Term(term=term, primary=NOBODY, parent=0, start=start, why=why, at=at)


def is_accepted_loss(term: Term) -> bool:
    """Whether this entry in the history of primaries records that the operator accepted a loss of
    commits. Such an entry has no primary, and a nonzero `start` LSN."""
    return term.primary == NOBODY and term.start > 0


def is_takeover_complete(register: Register) -> bool:
    """Whether the change to the current primary is complete: no election is running, and the
    register lists no synchronous standby set of an earlier primary. Until then, members of those
    sets must not be rewound or recloned, since another election may need their WAL."""
    return not register.electing and all(r.primary == register.primary for r in register.sync_sets)
