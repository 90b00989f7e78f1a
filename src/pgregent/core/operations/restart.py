"""Restarts a member's PostgreSQL when the operator asks for it, or its agent needs it.

A primary stays primary: the standbys wait for its start, up to `primary_start_timeout`. As after
any stop, it first confirms in the DCS that it is still the primary.

Changes: durable, heartbeats, operations, role.
"""

from pgregent.core.effects import Clone, Rewind, Stop
from pgregent.core.events import Restart
from pgregent.core.minor_releases import downgrade_refusal
from pgregent.core.operations.handover import ensure_ready_to_stop
from pgregent.core.reasons import (
    ELECTED,
    ELECTION_STARTED,
    NO_CLUSTER,
    SHUTTING_DOWN,
    Reason,
    not_possible,
)
from pgregent.core.replacement import why_no_primary_starts
from pgregent.core.requests import begin_checkpoint, request, why_dcs_unavailable
from pgregent.core.retries import reset_pauses
from pgregent.core.routing.poolers import pause_refusal
from pgregent.core.state import State
from pgregent.core.state.operations import Restarting
from pgregent.core.state.roles import Standby
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState

_RESTARTABLE = (PgState.PRIMARY, PgState.STANDBY, PgState.STOPPED)


def restart_refusal(state: State) -> str:
    """Why this member refuses a request to restart its PostgreSQL now; empty if it agrees."""
    register = state.register
    if register is None or (register.term == 0 and not register.is_standby_cluster):
        return NO_CLUSTER
    if state.operations.leaving is not None:
        return SHUTTING_DOWN
    if state.operations.restart is not None:
        return Reason("busy", "a restart is already in progress")
    if state.operations.upgrade is not None or register.pending_upgrade is not None:
        return Reason("busy", "an upgrade is in progress")
    if state.operations.switchover is not None or state.operations.reinit or state.is_kept:
        return not_possible(state.why)
    if state.is_primary and (why := why_no_primary_starts(state.second_site.notice, register)):
        return why
    if state.in_election:
        return Reason("election", "an election is in progress")
    if (storage := state.postgres.storage) is not None and not storage.allows_start:
        return Reason("storage_missing", f"PostgreSQL would not start: {storage.text}")
    if why := downgrade_refusal(state):
        return why
    unusable = state.durable.stage is not Stage.NONE or isinstance(
        state.running_effect, Clone | Rewind
    )
    opening = state.is_primary and state.running and not state.server.opened
    if unusable or opening or state.postgres.state not in _RESTARTABLE:
        return not_possible(state.why)
    return why_dcs_unavailable(state) if state.is_primary else ""


def begin_restart(state: State, asked: Restart) -> None:
    """Begin a requested restart of this member's PostgreSQL, or log why it is refused."""
    if refusal := restart_refusal(state):
        state.announce("refused", f"restart: {refusal}")
        state.operations.last.restart_failure = refusal
        return
    state.announce("restart", asked.why)
    state.operations.last.restart_failure = ""
    reset_pauses(state)
    state.heartbeats.put_at = float("-inf")
    if isinstance(state.role, Standby):
        state.role.suspicion = None
    state.operations.restart = Restarting(
        since=state.now, ends_sessions=asked.ends_sessions, stopped=not state.running
    )
    if not state.running:
        state.allow_start(True)


def plan_restart(state: State, restart: Restarting) -> bool:
    """Take the next step of a restart: run a checkpoint, then stop PostgreSQL. Returns True only
    during the stop. Otherwise the member's ordinary logic runs, which also starts the server
    again."""
    if state.in_election:
        end_restart(state, ELECTION_STARTED)
        return False
    if restart.stopped:
        return False
    if why := _why_not_to_stop(state) or pause_refusal(state, restart):
        end_restart(state, why)
        return False
    if state.running and not restart.checkpointed:
        # This makes the shutdown short. It may take long itself, and the primary serves meanwhile.
        begin_checkpoint(state)
    elif state.running or isinstance(state.running_effect, Stop):
        if not ensure_ready_to_stop(state, restart):
            return False
        state.explain("restarting", "restarting: stopping PostgreSQL")
        restart.holding = True
        request(state, Stop(immediate=False), preempt=True)
        return True
    elif state.server.checkpoint is None:
        end_restart(state, state.why)
    return False


def _why_not_to_stop(state: State) -> str:
    """Why a restart is cancelled before it stops a primary: the DCS is unavailable, or this member
    has only just been elected. Empty if the restart can continue."""
    if not state.is_primary or isinstance(state.running_effect, Stop):
        return ""
    if state.server.opened:
        return why_dcs_unavailable(state)
    return ELECTED


def end_restart(state: State, why: str) -> None:
    """Cancel the planned restart of PostgreSQL, if one is in progress, and report `why` as the
    cause."""
    if state.operations.restart is not None:
        state.announce("refused", f"restart: cancelled: {why}")
        state.operations.restart = None
        state.operations.last.restart_failure = why
