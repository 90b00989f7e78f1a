"""How often the core has to decide: once per heartbeat while nothing happens, and often while
clients wait for a primary.

Each wake-up costs an idle process much more than the work that follows, so members beat together.
A standby's timer is a little slower than the primary's, and a heartbeat may leave a little early.
Within seconds each standby therefore sends its heartbeat in the step that receives the primary's,
which also renews the lease as early as possible.
"""

from dataclasses import fields
from operator import attrgetter

from pgregent.core.codec import BEAT_FIELDS, WAL_FIELDS
from pgregent.core.events import DeadlineConfirmed, Event, PeerHeard, PoolerHeard, SuspendConfirmed
from pgregent.core.heartbeat import is_beat_due
from pgregent.core.state import State
from pgregent.core.timing import (
    FAILOVER_LIMIT,
    FAILOVER_TICK,
    HEARTBEAT,
    LATE_AFTER,
    RESPONSE_GAP,
    SETTLE_TIME,
    STANDBY_SLACK,
    TICK,
)
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register

_status = attrgetter(*(f.name for f in fields(Record) if f.name not in BEAT_FIELDS + WAL_FIELDS))


def is_settled(state: State) -> bool:
    """Whether this member serves or streams, hears those that it relies on, and has nothing under
    way. Then no timer needs more precision than a heartbeat."""
    register = state.register
    if register is None or len(register.rules) > 1 or not _has_primary(state, register):
        return False
    busy = (
        state.pg
        or state.dcs.cas
        or state.operations.shutdowns
        or state.operations.accepted_loss
        or state.operations.reinit
    )
    restarts = state.now >= state.agent.restart_since
    if busy or restarts or state.now - state.dcs.seq_seen_at < SETTLE_TIME:
        return False
    if state.is_primary:
        return all(state.recent_record(m.name, LATE_AFTER) for m in register.sync_set.members)
    return state.postgres.streaming or state.reads_archive


def _has_primary(state: State, register: Register) -> bool:
    """Whether the primary is known to serve, or a standby cluster's leader to run."""
    if register.electing or state.suspicion is not None:
        return False
    is_me = register.primary.name == state.me.name
    record = (
        state.heartbeats.published
        if is_me
        else state.recent_record(register.primary.name, LATE_AFTER)
    )
    return record is not None and (record.serving or register.follows)


def is_routine(state: State, event: Event) -> bool:
    """Whether decisions can wait for this member's next heartbeat: it is settled, and the event
    reports only that time has passed, WAL has advanced, or the lease was renewed."""
    if not state.agent.settled or is_beat_due(state):
        return False
    if not isinstance(event, PeerHeard):
        return isinstance(event, DeadlineConfirmed | SuspendConfirmed | PoolerHeard)
    if (record := event.record).answered_ago > RESPONSE_GAP:
        return False
    last = state.recent_record(record.incarnation.name, LATE_AFTER)
    return last is not None and _status(last) == _status(record)


def next_tick(state: State) -> float:
    """When the core needs a Tick, unless another step changes that."""
    beat = state.heartbeats.published_at + HEARTBEAT
    if state.agent.settled:
        return beat if state.is_primary else beat + STANDBY_SLACK
    register = state.register
    waits = register is not None and not _has_primary(state, register)
    waits = waits and not (register and register.pending_upgrade)
    lately = state.now - max(state.served_at, state.started_at) < FAILOVER_LIMIT
    return min(beat, state.now + (FAILOVER_TICK if waits and lately else TICK))
