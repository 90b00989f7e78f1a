"""Which members can prove that they have every acknowledged commit, and so can elect a primary."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pgregent.core.reasons import Reason
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet

WalEnds = Mapping[Incarnation, Position | None]
"""Members, each with the end of its WAL if that is known."""


@dataclass(frozen=True, slots=True)
class Shortfall:
    """The members whose votes would help an election, and why it needs them."""

    names: tuple[str, ...]
    reason: Reason


def wal_ends(records: Iterable[Record]) -> dict[Incarnation, Position | None]:
    return {record.incarnation: record.position for record in records}


def unsatisfied(register: Register, ends: WalEnds) -> tuple[SyncSet, ...]:
    """The sync sets under which a commit may have been acknowledged that these members lack."""
    holders = frozenset(ends)
    return tuple(r for r in register.rules if not r.satisfied_by(holders))


def satisfies_all(register: Register, ends: WalEnds) -> bool:
    """Whether one of these members certainly has every acknowledged commit."""
    return not unsatisfied(register, ends)


def missing_voters(register: Register, ends: WalEnds) -> Shortfall | None:
    """Whom these members need to elect a primary; None if they need nobody. In asynchronous mode,
    their primary may lack commits."""
    short = [r for r in unsatisfied(register, ends) if not r.can_elect(frozenset(ends))]
    if not short:
        return None
    names = {m.name for r in short for m in (r.writer, *r.members) if m not in ends}
    needs = ", and also ".join(dict.fromkeys(_describe_need(r, ends) for r in short))
    text = f"an election needs the vote of {needs}, which may have commits that the others lack"
    return Shortfall(tuple(sorted(names)), Reason("waiting_for_votes", text))


def _describe_need(sync_set: SyncSet, ends: WalEnds) -> str:
    absent = [m.name for m in sync_set.members if m not in ends]
    count = sync_set.electors - (len(sync_set.members) - len(absent))
    if count > len(absent):
        return sync_set.writer.name
    standbys = absent if count == 1 else [f"{count} of {', '.join(absent)}"]
    return " or ".join([sync_set.writer.name, *standbys])


def can_elect(register: Register, ends: WalEnds) -> bool:
    return missing_voters(register, ends) is None
