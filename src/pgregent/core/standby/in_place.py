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
from pgregent.core.synchronous.sync_sets import may_count
from pgregent.core.timing import LONG_WAIT
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register
from pgregent.core.wal.timelines import may_be_only_copy

REPAIR_ATTEMPTS = 3
"""How often the checks for a repair with `keep_data` may fail before an ordinary clone is tried."""
STILL_COUNTED = Reason(
    "still_needed", "the primary has not removed this member from the synchronous standbys"
)
_PROMOTED_MANUALLY = Reason(
    "only_copy",
    "this member was promoted manually, and may have the only copy of commits: reclone it without "
    "--in-place, or remove its data directory yourself",
)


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
    if is_cloning or rejoining.repair_failures >= REPAIR_ATTEMPTS:
        return False
    if register.is_standby_cluster and state.peers:
        # All members may need a clone at once, and one must be left that can be promoted.
        return any(record.state is PgState.STANDBY for record in state.recent_records())
    return not is_indispensable(state, register)


def is_counted(state: State, register: Register) -> bool:
    """Whether an election could need this member's copy of acknowledged commits. The primary drops
    a synchronous standby set only once the next set has all earlier commits."""
    return any(state.me in (s.primary, *s.members) for s in register.sync_sets)


def is_indispensable(state: State, register: Register) -> bool:
    """Whether the primary will go on counting on this member's copy, because the operator's minimum
    of synchronous standbys would not be met without it."""
    if state.postgres.state is PgState.ABSENT or not is_counted(state, register):
        return False
    others = (r for r in state.recent_records() if r.incarnation.name != state.me.name)
    return sum(r.streaming and may_count(state, r) for r in others) < state.settings.minimum_k


def begin_repair(state: State, register: Register, cause: Reason) -> None:
    """Ask to give up this stopped member's data, once no acknowledged commit depends on it."""
    state.why = cause + "; waiting to be removed from the synchronous standbys"
    if _was_promoted_manually(state, register):
        give_up_repair(state, _PROMOTED_MANUALLY)
    elif is_counted(state, register):
        stopped_for = state.now - max(state.process.exited_at, state.started_at)
        if stopped_for > LONG_WAIT + state.settings.standby_grace:
            give_up_repair(state, STILL_COUNTED)
    elif register.is_standby_cluster or _knows_current_sets(state, register):
        state.why = cause + "; checking whether the data may be overwritten"
        effect = BeginRepair(
            source=clone_upstream(state, register),
            basebackup=state.reinit_from_leader,
            may_be_only_copy=may_have_lost_commits(state, register),
        )
        request(state, effect)


def may_have_lost_commits(state: State, register: Register) -> bool:
    """Whether this member's WAL, if it has diverged, may have commits that a failover gave up. A
    standby cluster does not know the failovers of its upstream."""
    is_suspect = may_be_only_copy(register, state.postgres.disk_timeline)
    return is_suspect and not register.is_standby_cluster


def _was_promoted_manually(state: State, register: Register) -> bool:
    """Whether the data was written on a timeline that no term of this member has begun. Such a
    timeline can have the number and the history of a real one, so no comparison of the WAL would
    show that it has diverged."""
    own = {term.term for term in register.terms if term.primary.name == state.me.name}
    wrote = state.postgres.was_primary and state.postgres.disk_timeline not in (0, *own)
    return wrote and state.durable.stage is Stage.CLONE


def _knows_current_sets(state: State, register: Register) -> bool:
    """Whether the primary, heard since this server stopped, has no newer register. It may have
    added this member to a set just before the stop."""
    primary = state.peer(register.primary.name)
    theirs = primary.record.register if primary.record is not None else None
    is_recent = primary.heard_at > state.process.exited_at
    return is_recent and theirs is not None and theirs.seq <= register.seq


def note_repair_begun(state: State) -> None:
    rejoining = state.rejoining
    rejoining.is_repairing = True
    rejoining.clone_ready = None
    rejoining.repair_failures = 0
    state.announce("reinitialize", "overwriting the data directory, to repair it in place")


def note_failed_repair(state: State, reason: str) -> None:
    """Count a failure of the checks. Only `keep_data` gets further attempts."""
    if state.postgres.state is PgState.ABSENT:
        return  # The repair has begun after all.
    reinit = state.operations.reinit
    state.rejoining.repair_failures += 1
    if state.rejoining.repair_failures >= REPAIR_ATTEMPTS or (reinit and reinit.in_place):
        give_up_repair(state, reason)


def give_up_repair(state: State, reason: str) -> None:
    """Cancel a repair whose data is still intact, so that the server starts again. An operator who
    asked for the repair decides what follows; with `keep_data`, an ordinary clone does."""
    rejoining = state.rejoining
    reinit = state.operations.reinit
    rejoining.cannot_follow = None
    rejoining.diverged_at = 0
    if reinit is not None and reinit.in_place:
        rejoining.clone_failure = reason
        state.operations.reinit = None
        state.announce("refused", f"reinitialize: cancelled: {reason}")
    else:
        rejoining.repair_failures = REPAIR_ATTEMPTS
        state.announce("refused", f"keep_data: cloning next to the data instead: {reason}")
