"""The planned work that this member announces, so that every member can show it as such. No
decision depends on it.

Changes: heartbeats.
"""

from pgregent.core.effects import Clone
from pgregent.core.state import State
from pgregent.core.timing import SETTLES_WITHIN, SITE_SWITCH_WITHIN
from pgregent.core.types import operation_kinds as kinds
from pgregent.core.types.durable import Stage
from pgregent.core.types.problem_kinds import SWITCH_UNFINISHED


def note_operation(state: State) -> None:
    heartbeats = state.heartbeats
    if kind := _running(state):
        if kind != heartbeats.operation or state.now - heartbeats.operation_at > SETTLES_WITHIN:
            heartbeats.operation_since = state.now
        heartbeats.operation = kind
        heartbeats.operation_at = state.now


def running_operation(state: State) -> str:
    """The kind of this member's planned work; empty if there is none, or if it has gone wrong."""
    kind = _running(state)
    return "" if _has_gone_wrong(state, kind) else kind


def ended_operation(state: State) -> str:
    """The kind of the planned work that this member has just ended; else empty."""
    heartbeats = state.heartbeats
    if state.now - heartbeats.operation_at > SETTLES_WITHIN or _running(state):
        return ""
    return "" if _has_gone_wrong(state, heartbeats.operation) else heartbeats.operation


def _has_gone_wrong(state: State, kind: str) -> bool:
    if kind == kinds.SITE_SWITCH == state.heartbeats.operation:
        return state.now - state.heartbeats.operation_since > SITE_SWITCH_WITHIN
    return bool(kind) and (state.process.start_failures > 0 or state.requests_failover)


def _running(state: State) -> str:
    operations = state.operations
    if operations.leaving:
        return kinds.SHUTDOWN
    if any(problem.kind == SWITCH_UNFINISHED for problem in state.postgres.problems):
        return kinds.SITE_SWITCH
    if operations.switchover or _takes_over_in_switchover(state):
        return kinds.SWITCHOVER
    if operations.restart:
        return kinds.RESTART
    if operations.demotion:
        return kinds.DEMOTION
    if operations.upgrade_work.rollback:
        return kinds.ROLLBACK
    if operations.upgrade or operations.upgrade_work.effect:
        return kinds.UPGRADE
    if operations.restore_work.request:
        return kinds.RESTORE
    if operations.reinit:
        return kinds.REINIT
    return _cause_of_clone(state)


def _takes_over_in_switchover(state: State) -> bool:
    """Whether a switchover has made this member the primary, and it is not promoted yet."""
    register = state.register
    if register is None or state.durable.promoted == register.term or not state.is_primary:
        return False
    return bool(register.switchover_from)


def _cause_of_clone(state: State) -> str:
    """The operation for which this member replaces its data; empty if the agent chose to."""
    if state.durable.stage is not Stage.CLONE and not isinstance(state.running_effect, Clone):
        return ""
    if state.operations.restore_work.is_emptied:
        return kinds.RESTORE
    heartbeats = state.heartbeats
    is_recent = state.now - heartbeats.operation_at <= SETTLES_WITHIN
    continues = is_recent and heartbeats.operation == kinds.REINIT
    return kinds.REINIT if continues and not state.rejoining.clone_failure else ""
