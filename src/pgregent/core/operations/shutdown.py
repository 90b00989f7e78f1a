"""Shuts a member down. Unless the whole cluster stops, a primary first tries to switch over to a
standby, and a standby first waits to be removed from the synchronous standby set, or to vote if the
primary has failed. A primary that was told to keep its role only stops.

Changes: agent, operations.
"""

from pgregent.core.effects import BeginRepair, Clone, Exit, Initdb, PrepareRewind, Rewind, Stop
from pgregent.core.failover.election import renew_eligibility
from pgregent.core.fencing.lease import has_lease
from pgregent.core.fitness.health import has_healthy_candidate
from pgregent.core.fitness.scripts import ensure_before_stop
from pgregent.core.heartbeats.heartbeat import serving
from pgregent.core.operations.handover import (
    candidate,
    ensure_checkpointed,
    ensure_ready_to_stop,
    hand_over,
    stop_to_hand_over,
)
from pgregent.core.reasons import Reason
from pgregent.core.replication.upstream import primary_serves
from pgregent.core.requests import request
from pgregent.core.routing.poolers import is_pausing
from pgregent.core.state import State
from pgregent.core.state.operations import Leaving, Pause
from pgregent.core.timing import LONG_WAIT, STEP_TIMEOUT, VOTE_WAIT
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register

_SHUTTING_DOWN = Reason("shutting_down", "shutting down")

_ABANDONED = Initdb | PrepareRewind | Rewind | BeginRepair | Clone
"""The actions that a shutdown does not wait for."""


def keep_role(state: State, term: int) -> None:
    """Let this primary keep its role if it is shut down soon, because it will be started again."""
    if state.is_primary and state.register is not None and state.register.term == term:
        state.operations.keeps_role_until = state.now + LONG_WAIT


def begin_leaving(state: State, *, cluster: bool) -> None:
    """Begin to shut this member down; `cluster` means that all members are stopping. The shutdown
    reuses a running switchover's checkpoint, and any operation's pause of the connection
    poolers."""
    if state.operations.leaving is None:
        checkpointed = (
            state.operations.switchover is not None and state.operations.switchover.checkpointed
        )
        pause = next(
            (op.pause for op in state.operations.shutdowns if is_pausing(state, op)), Pause()
        )
        is_expected = state.now < state.operations.keeps_role_until
        state.operations.leaving = Leaving(
            since=state.now,
            checkpointed=checkpointed,
            pause=pause,
            cluster=cluster,
            keeps_role=is_expected and serving(state) and state.operations.switchover is None,
        )
    state.agent.restart_since = float("inf")
    state.operations.leaving.cluster = cluster
    renew_eligibility(state)


def plan_leaving(state: State, leaving: Leaving) -> bool:
    """Do the next step of stopping this member. Returns False until PostgreSQL is told to stop, so
    that the member goes on with its ordinary work."""
    register = state.register
    idle = isinstance(state.running_effect, _ABANDONED | None)
    if state.stopped and idle:
        hands_over = state.is_primary and not (state.stays_stopped or leaving.keeps_role)
        if hands_over and register is not None and hand_over(state, register, leaving):
            return True
        state.explain("shutting_down", "shutting down: PostgreSQL is stopped")
        state.agent.exiting = True
        state.out.append(Exit())
        return True
    since = max(leaving.since, state.postgres.answered_at)
    silent = state.postgres.state is PgState.UNKNOWN and state.now - since > STEP_TIMEOUT
    suspended = state.is_primary and state.is_suspended and not has_lease(state)
    may_serve = silent and state.is_primary and not state.is_suspended
    if may_serve and register is not None and not has_healthy_candidate(state, register):
        # A clean shutdown kills the server too, but only once that makes no progress.
        state.explain("shutting_down", "shutting down: PostgreSQL does not respond, stopping it")
        _stop(state)
        return True
    if silent or (suspended and state.now - leaving.since > STEP_TIMEOUT):
        state.explain(
            "shutting_down", "shutting down: PostgreSQL does not respond, stopping it immediately"
        )
        leaving.keeps_role = False  # Crash recovery empties the unlogged tables anyway.
        request(state, Stop(immediate=True), preempt=True)
        return True
    if state.is_primary and not leaving.cluster:
        return _stop_primary(state, leaving)
    if register is not None and (waiting := _why_standby_stays(state, register, leaving)):
        state.operations.preparing = _SHUTTING_DOWN + f": {waiting}"
        return False
    if not ensure_before_stop(state):
        return False
    state.explain("shutting_down", "shutting down: stopping PostgreSQL")
    _stop(state)
    return True


def _stop_primary(state: State, leaving: Leaving) -> bool:
    """Prepare and request the stop of this primary. Returns whether the stop was requested."""
    alone = candidate(state) is None
    # A server that has yet to start or to be promoted has no clients to keep waiting.
    may_serve = state.postgres.state in (PgState.PRIMARY, PgState.UNKNOWN)
    if may_serve and not isinstance(state.running_effect, Stop):
        if not alone and not ensure_checkpointed(state, leaving, _SHUTTING_DOWN):
            return False
        if not ensure_ready_to_stop(state, leaving):
            state.operations.preparing = _SHUTTING_DOWN + ": pausing the poolers"
            return False
    if leaving.keeps_role:
        state.explain("shutting_down", "shutting down to restart as the primary")
        leaving.holding = True
        _stop(state)
    elif alone:
        state.explain(
            "shutting_down", "shutting down: no standby can take over, stopping PostgreSQL"
        )
        _stop(state)
    else:
        stop_to_hand_over(state, leaving, _SHUTTING_DOWN)
    return True


def _stop(state: State) -> None:
    """Request a clean shutdown. It does not replace an immediate stop that fences the server."""
    request(state, Stop(immediate=False), preempt=not isinstance(state.running_effect, Stop))


def _why_standby_stays(state: State, register: Register, leaving: Leaving) -> str:
    """What this standby waits for before it stops PostgreSQL; empty if it may stop now."""
    if is_still_in_sync_set(state, register, leaving.since):
        return "waiting to be removed from the synchronous standbys"
    if state.now - leaving.since < VOTE_WAIT and _may_need_vote(state, register):
        return "waiting for the election, which may need this member's vote"
    return ""


def _may_need_vote(state: State, register: Register) -> bool:
    """Whether this standby has voted in an election that is still running, or no primary serves and
    another standby may need this one's vote to take over."""
    if state.operations.cluster_stops:
        return False
    if state.in_election and state.server.vote is not None:
        return True
    if state.settings.paused or not state.dcs.ok or state.postgres.state is not PgState.STANDBY:
        return False
    counts = any(sync_set.waits_for(state.me) for sync_set in register.sync_sets)
    standbys = (r for r in state.recent_records() if r.state is PgState.STANDBY and not r.leaving)
    return counts and any(r.eligible for r in standbys) and not primary_serves(state, register)


def is_still_in_sync_set(state: State, register: Register, since: float) -> bool:
    """Whether this standby should delay its stop, because the primary is about to remove it from
    the synchronous standby set. The wait began at `since`, and lasts at most STEP_TIMEOUT."""
    record = state.recent_record(register.primary.name)
    if state.operations.cluster_stops or record is None or not register.sync_sets:
        return False
    if record.leaving and not record.serving:
        return False
    kept = len(register.sync_set.members) <= state.settings.minimum_k
    counted = not kept and any(state.me in sync_set.members for sync_set in register.sync_sets)
    return counted and state.now - since < STEP_TIMEOUT
