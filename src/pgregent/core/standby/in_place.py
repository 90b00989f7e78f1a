"""Decides whether a clone may overwrite this member's data, and when.

An ordinary clone is complete before the old data is set aside, so the member always has a copy of
the commits that it has confirmed. During a repair in place it has none. So only the operator can
choose that, and it waits until the primary has stopped counting on this copy.

Changes: operations, rejoining.
"""

from pgregent.core.effects import BeginRepair
from pgregent.core.reasons import Reason
from pgregent.core.replication.upstream import clone_upstream
from pgregent.core.requests import request
from pgregent.core.state import State
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register
from pgregent.core.wal.timelines import may_be_only_copy

REPAIR_ATTEMPTS = 3
"""How often the checks for a repair with `keep_data` may fail before an ordinary clone is tried."""


def repairs_in_place(state: State, register: Register) -> bool:
    """Whether this member's next clone overwrites its data."""
    reinit = state.operations.reinit
    rejoining = state.rejoining
    if state.postgres.state is PgState.ABSENT:
        return False
    if reinit is not None and reinit.in_place:
        return True
    if not state.settings.repairs_in_place or state.reinit_from_leader:
        return False
    is_cloning = rejoining.clone_in_progress is not None or rejoining.clone_ready is not None
    is_refused = rejoining.repair_failures >= REPAIR_ATTEMPTS
    return not (is_cloning or is_refused or is_indispensable(state, register))


def is_indispensable(state: State, register: Register) -> bool:
    """Whether the primary will go on counting on this member's copy, because the operator's minimum
    of synchronous standbys would not be met without it."""
    if not register.sync_sets or state.durable.stage is not Stage.NONE:
        return False
    members = register.sync_set.members
    has_data = state.postgres.state is not PgState.ABSENT
    return has_data and state.me in members and len(members) <= state.settings.minimum_k


def begin_repair(state: State, register: Register, cause: Reason) -> None:
    """Ask to give up this stopped member's data, once no acknowledged commit depends on it."""
    if state.durable.stage is Stage.NONE and _may_be_relied_on(state, register):
        state.why = cause + "; waiting to be removed from the synchronous standbys"
        return
    state.why = cause + "; checking whether the data may be overwritten"
    # A standby cluster does not know the failovers of its upstream.
    timeline = state.postgres.disk_timeline
    effect = BeginRepair(
        source=clone_upstream(state, register),
        basebackup=state.reinit_from_leader,
        may_be_only_copy=not register.is_standby_cluster and may_be_only_copy(register, timeline),
    )
    request(state, effect)


def _may_be_relied_on(state: State, register: Register) -> bool:
    """Whether an election could need this stopped member's copy of acknowledged commits. The
    primary drops a synchronous standby set only once the next set has all earlier commits."""
    if register.is_standby_cluster:
        return False
    primary = state.peer(register.primary.name)
    theirs = primary.record.register if primary.record is not None else None
    # The primary may have added this member just before its server stopped.
    if theirs is None or theirs.seq > register.seq or primary.heard_at <= state.process.exited_at:
        return True
    return any(state.me in (s.primary, *s.members) for s in register.sync_sets)


def note_repair_begun(state: State) -> None:
    rejoining = state.rejoining
    rejoining.is_repairing = True
    rejoining.clone_ready = None
    rejoining.repair_failures = 0
    state.announce("reinitialize", "overwriting the data directory, to repair it in place")


def note_failed_repair(state: State, reason: str) -> None:
    """The data is intact, so the operator who asked for the repair decides whether to try again."""
    reinit = state.operations.reinit
    if state.postgres.state is PgState.ABSENT:
        return  # The repair has begun after all.
    if reinit is None or not reinit.in_place:
        state.rejoining.repair_failures += 1
        return
    state.rejoining.clone_failure = reason
    state.operations.reinit = None
    state.announce("refused", "reinitialize: cancelled: the data cannot be repaired in place")
