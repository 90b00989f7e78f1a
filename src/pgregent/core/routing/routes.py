"""Decides where the entry point sends clients. Writes go only to the primary that the newest
register names, and only while that primary says that it accepts clients."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.core.types.settings import site_key

Address = tuple[str, int]
"""Host (a name or an IP address) and port."""


@dataclass(frozen=True, slots=True)
class TimedRecord:
    """A member's latest heartbeat, and the time at which it arrived."""

    record: Record
    at: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Routes:
    """Where clients of the entry point go. A server that restarts must leave the routes first:
    while it is in them, held clients are let in as soon as it accepts connections."""

    primary: Address | None
    """The server for read-write sessions. If None, new sessions wait and existing ones stay."""
    term: int
    """The term in which `primary` serves. A change of term closes every read-write session."""
    standbys: tuple[Address, ...] = ()
    reason: str = ""
    """Why there is no primary, for clients whose wait times out."""
    lagging: tuple[Address, ...] = ()
    """Standbys that keep their read-only sessions, but get no new ones."""
    remote: tuple[Address, ...] = ()
    """Standbys in other sites. They keep their read-only sessions but get no new ones, because the
    entry point's own site has a standby."""
    silent: tuple[Address, ...] = ()
    """Servers whose agents are unheard or starting. A gate keeps their read-only sessions for as
    long as they respond."""

    @property
    def draining(self) -> tuple[Address, ...]:
        """The standbys that keep their read-only sessions, but get no new ones."""
        return self.lagging + self.remote

    @property
    def lag_note(self) -> str:
        """A suffix for the proxy's log line, which names the standbys that get no new read-only
        sessions because of replay lag; empty if there are none."""
        if not self.lagging:
            return ""
        left_out = ", ".join(f"{host}:{port}" for host, port in sorted(self.lagging))
        instead = "other standbys" if self.standbys else "the primary"
        return f"; because of replay lag on {left_out}, new read-only sessions go to {instead}"


def route(
    heard: Iterable[TimedRecord],
    now: float,
    stale_after: float,
    newest_seen: Register | None = None,
    site: str = "",
) -> Routes:
    """Choose the servers for clients from the members' heartbeats. A member that has been silent
    for `stale_after` seconds gets no new sessions. `newest_seen` is the newest register seen so
    far; if it is given, heartbeats from other clusters are ignored. Standbys in `site` are
    preferred."""
    known = [
        h
        for h in heard
        if (register := h.record.register) is not None
        and (newest_seen is None or is_same_cluster(register, newest_seen))
    ]
    registers = [h.record.register for h in known if h.record.register is not None]
    if newest_seen is not None:
        registers.append(newest_seen)
    if not registers:
        return Routes(primary=None, term=0, standbys=(), reason="no agent has been reached yet")
    newest = max(registers, key=lambda r: r.seq)
    fresh = [h.record for h in known if now - h.at <= stale_after]
    stale = [h.record for h in known if now - h.at > stale_after]
    silent = [r for r in stale if _takes_reads(r, newest)]
    silent += (h.record for h in known if _is_unobserved(h.record) and _current(h.record, newest))
    able = [r for r in fresh if _takes_reads(r, newest)]
    lagging = {name for r in fresh for name in r.lagging}
    current = [r for r in able if r.incarnation.name not in lagging]
    chosen = [r for r in current if site and site_key(r.site or "") == site_key(site)] or current
    held = Routes(
        primary=None,
        term=newest.term,
        standbys=tuple((r.host, r.port) for r in chosen),
        lagging=tuple((r.host, r.port) for r in able if r.incarnation.name in lagging),
        remote=tuple((r.host, r.port) for r in current if all(r is not one for one in chosen)),
        silent=tuple((r.host, r.port) for r in silent),
    )
    primary = next((r for r in fresh if r.incarnation == newest.primary), None)
    if newest.electing:
        return replace(held, reason=f"an election is in progress: {newest.why}")
    if primary is None:
        return replace(held, reason=f"no recent heartbeat from primary {newest.primary.name}")
    if not (primary.serving or primary.admits_clients) or not _current(primary, newest):
        return replace(held, reason=f"{newest.primary.name}: {primary.why}")
    return replace(held, primary=(primary.host, primary.port))


def replaces(shown: Register, known: Register) -> bool:
    """Whether the register `shown` is newer than `known`. Within a cluster, the version (`seq`)
    decides. A recreated cluster counts from the start again, so registers of different clusters are
    compared by their timestamps."""
    if is_same_cluster(shown, known):
        return shown.seq > known.seq
    return _began_after(shown, known) or (shown.seq > known.seq and not _began_after(known, shown))


def is_same_cluster(one: Register, other: Register) -> bool:
    """Whether two registers may belong to the same cluster: they have a member in common, or one of
    them has no history of primaries to compare."""
    return not (one.terms and other.terms) or share_a_member(one, other)


def share_a_member(one: Register, other: Register) -> bool:
    """Whether two registers name a common member, past or present. Members are compared by the ID
    of their state directory, not by name."""
    return one.primary.base == other.primary.base != "" or bool(_members(one) & _members(other))


def _members(register: Register) -> set[str]:
    replaced = (register.restore.old_primary,) if register.restore is not None else ()
    members = (*register.named, *(term.primary for term in register.terms), *replaced)
    return {member.base for member in members} - {""}


def _began_after(later: Register, earlier: Register) -> bool:
    """Whether the first term of `later` began after the last known activity of `earlier`. That
    activity includes a restore of the DCS, which sets `seq` to the Unix time in milliseconds."""
    return later.terms[0].at > max(earlier.seq / 1000, *(term.at for term in earlier.terms))


def _is_unobserved(record: Record) -> bool:
    """Whether a new agent has yet to look at its server, which may be running well."""
    return record.state is PgState.UNKNOWN and not record.answered_ago


def _takes_reads(record: Record, newest: Register) -> bool:
    streams = record.state is PgState.STANDBY and record.streaming
    return streams and record.takes_reads and _current(record, newest)


def _current(record: Record, newest: Register) -> bool:
    return record.register is not None and record.register.term == newest.term
