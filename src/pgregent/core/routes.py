"""Routes of the entry point: only by the newest register, and only if the primary is serving."""

from collections.abc import Iterable
from dataclasses import dataclass

from pgregent.core.types import PgState, Record, Register

Address = tuple[str, int]
"""Host (a name or an IP address) and port."""


@dataclass(frozen=True, slots=True)
class TimedRecord:
    """A member's latest record and when it came."""

    record: Record
    at: float


@dataclass(frozen=True, slots=True)
class Routes:
    """Where clients of the entry point go. A server that restarts must leave the routes first:
    while it is in them, held clients are let in as soon as it accepts connections."""

    primary: Address | None
    """Takes read-write sessions; None: new ones are held and existing ones stay."""
    term: int
    """In which `primary` serves; another term cuts every read-write session."""
    standbys: tuple[Address, ...] = ()
    reason: str = ""
    """Why there is no primary, for clients whose wait times out."""


def route(
    heard: Iterable[TimedRecord],
    now: float,
    stale_after: float,
    newest_seen: Register | None = None,
) -> Routes:
    """The route that these records allow. Of a record older than `stale_after` seconds, only the
    register counts; `newest_seen` is the newest register that any record ever showed."""
    known = [h for h in heard if h.record.register is not None]
    registers = [h.record.register for h in known if h.record.register is not None]
    if newest_seen is not None:
        registers.append(newest_seen)
    if not registers:
        return Routes(None, 0, (), "no agent has been reached yet")
    newest = max(registers, key=lambda r: r.seq)
    fresh = [h.record for h in known if now - h.at <= stale_after]
    standbys = tuple(
        (r.host, r.port)
        for r in fresh
        if r.state is PgState.STANDBY and r.streaming and r.balanced and _current(r, newest)
    )
    primary = next((r for r in fresh if r.incarnation == newest.primary), None)
    if newest.electing:
        return Routes(None, newest.term, standbys, f"an election is in progress: {newest.why}")
    if primary is None:
        name = newest.primary.name
        return Routes(None, newest.term, standbys, f"no recent heartbeat from primary {name}")
    if not primary.serving or not _current(primary, newest):
        return Routes(None, newest.term, standbys, f"{newest.primary.name}: {primary.why}")
    return Routes((primary.host, primary.port), newest.term, standbys)


def _current(record: Record, newest: Register) -> bool:
    return record.register is not None and record.register.term == newest.term
