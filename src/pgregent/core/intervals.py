"""How often an agent sends a heartbeat, polls its PostgreSQL, and reads the DCS.

All of these follow from one interval; see `steady_interval` in core/timing.py. It applies while the
member is settled (see core/pace.py) and has no sign of a fault. Otherwise it is HEARTBEAT. The
primary sends a heartbeat after each poll, and its standbys answer it, so they follow its interval.
News is sent at once, and the closed connections of a crash need no heartbeat.

Each heartbeat states its interval, and a receiver counts silence only from when the next one is
due, whatever its own settings are. So a timeout tolerates the same faults with every interval, and
settings may change at any time. Leases count from the heartbeats that were really confirmed.
"""

from math import inf

from pgregent.core.state import State
from pgregent.core.timing import (
    BEAT_SLACK,
    HEARD_WITHIN,
    HEARTBEAT,
    LATE_AFTER,
    POLL_EVERY,
    READ_EVERY,
    steady_interval,
)
from pgregent.core.types.record import Record

BEATS_PER_POLL = 2
"""This applies to a standby. A primary's polls decide about a failover."""
BEATS_PER_READ = 4


def interval(state: State) -> float:
    """The seconds between this member's routine heartbeats, if it is settled. The primary's first
    sign of a fault shortens the interval of its standbys too."""
    register = state.register
    if register is None or state.postgres.fault:
        return HEARTBEAT
    short_lease = state.server.short_lease
    seconds = steady_interval(
        state.settings, short_lease.seconds if short_lease.promised_at else inf
    )
    for name, peer in state.peers.items():
        if (record := peer.record) is None:
            continue
        if not record.interval:
            return HEARTBEAT  # An agent of release 0.7 would take longer gaps for silence.
        if name == register.primary.name:
            seconds = min(seconds, record.interval)
    return seconds


def _present_interval(state: State) -> float:
    return interval(state) if state.agent.settled else HEARTBEAT


def delay_after(record: Record | None) -> float:
    """By how many seconds the next heartbeat may follow this one later than after HEARTBEAT."""
    if record is None or record.interval <= HEARTBEAT:
        return 0.0
    return record.interval + BEAT_SLACK - HEARTBEAT


def longest_gap_after(record: Record | None) -> float:
    """After how many seconds without a further heartbeat this one's sender is presumed to have been
    frozen, stopped or disconnected."""
    return max(HEARD_WITHIN, record.interval + LATE_AFTER if record is not None else 0.0)


def until_next_beat(state: State) -> float:
    """The seconds from this member's last heartbeat to its next one, unless there is news."""
    last = state.heartbeats.published
    if last is None or last.interval <= HEARTBEAT or _present_interval(state) < last.interval:
        return HEARTBEAT
    return HEARTBEAT if _is_prompted(state, last) else last.interval + BEAT_SLACK


def _is_prompted(state: State, last: Record) -> bool:
    """Whether the primary has polled its server since its heartbeat `last`, or a standby has to
    answer the primary or to report new WAL."""
    register = state.register
    sent_at = state.heartbeats.published_at
    if register is None or register.primary.name == state.me.name:
        return state.server.observed_at > sent_at
    is_asked = state.peer(register.primary.name).heard_at > sent_at
    return last.position != state.postgres.position or (is_asked and not awaits_poll(state))


def awaits_poll(state: State) -> bool:
    """Whether this standby should poll its server after a heartbeat of the primary. That may have
    shortened the interval, or reported new WAL. The standby then polls before it answers, so that
    the two positions can be compared."""
    register = state.register
    if register is None or register.primary.name == state.me.name:
        return False
    observed_at = state.server.observed_at
    if _present_interval(state) > HEARTBEAT:
        return state.peer(register.primary.name).advanced_at > observed_at
    return state.now - observed_at > POLL_EVERY + HEARTBEAT


def poll_interval(state: State) -> float:
    """The seconds between the polls of a stable server."""
    postgres = state.postgres
    is_replaying = postgres.position is not None and postgres.replay_lsn < postgres.position.lsn
    if is_replaying or state.is_primary or state.is_standby_leader:
        return POLL_EVERY
    return max(POLL_EVERY, BEATS_PER_POLL * _present_interval(state))


def read_interval(state: State) -> float:
    """The seconds between routine reads of the DCS. A read renews the lease, so one may fail."""
    seconds = BEATS_PER_READ * _present_interval(state) if state.dcs.ok else 0.0
    return min(max(READ_EVERY, seconds), state.settings.lease / 3)
