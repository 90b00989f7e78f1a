"""Shuts a member down. Unless the whole cluster stops, a primary first tries to switch over to a
standby, and a standby first waits to be removed from the synchronous standby set.

Changes: agent, operations.
"""

from pgregent.core.effects import Clone, Exit, Initdb, Rewind, Stop
from pgregent.core.failover.election import renew_eligibility
from pgregent.core.lease import has_lease
from pgregent.core.operations.handover import (
    candidate,
    ensure_ready_to_stop,
    hand_over,
    stop_to_hand_over,
)
from pgregent.core.poolers import is_pausing
from pgregent.core.reasons import Reason
from pgregent.core.requests import request
from pgregent.core.state import State
from pgregent.core.state.operations import Leaving, Pause
from pgregent.core.timing import STEP_TIMEOUT
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register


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
        state.operations.leaving = Leaving(state.now, checkpointed, pause=pause, cluster=cluster)
    state.operations.leaving.cluster, state.agent.restart_since = cluster, float("inf")
    renew_eligibility(state)


def plan_leaving(state: State, leaving: Leaving) -> None:
    """Do the next step of stopping this member."""
    register = state.register
    idle = state.running_effect is None or isinstance(state.running_effect, Clone | Rewind | Initdb)
    if state.stopped and idle:
        hands_over = state.is_primary and not state.stays_stopped
        if hands_over and register is not None and hand_over(state, register, leaving):
            return
        state.explain("shutting_down", "shutting down: PostgreSQL is stopped")
        state.agent.exiting = True
        state.out.append(Exit())
        return
    since = max(leaving.since, state.postgres.answered_at)
    silent = state.postgres.state is PgState.UNKNOWN and state.now - since > STEP_TIMEOUT
    suspended = state.is_primary and state.is_suspended and not has_lease(state)
    if silent or (suspended and state.now - leaving.since > STEP_TIMEOUT):
        state.explain(
            "shutting_down", "shutting down: PostgreSQL does not respond, stopping it immediately"
        )
        request(state, Stop(immediate=True), preempt=True)
        return
    if register is None or leaving.cluster or not state.is_primary:
        if register is not None and is_still_in_sync_set(state, register, leaving.since):
            state.explain(
                "shutting_down",
                "shutting down: waiting to be removed from the synchronous standbys",
            )
            return
        if _is_voter(state, leaving):
            state.explain(
                "shutting_down",
                "shutting down: waiting for the election, which may need this member's vote",
            )
            return
        state.explain("shutting_down", "shutting down: stopping PostgreSQL")
        request(state, Stop(immediate=False), preempt=True)
        return
    alone = candidate(state) is None
    if (alone or leaving.checkpointed) and not ensure_ready_to_stop(state, leaving):
        state.explain("shutting_down", "shutting down: pausing the poolers")
    elif alone:
        state.explain(
            "shutting_down", "shutting down: no standby can take over, stopping PostgreSQL"
        )
        request(state, Stop(immediate=False), preempt=True)
    else:
        stop_to_hand_over(state, leaving, Reason("shutting_down", "shutting down"))


def _is_voter(state: State, leaving: Leaving) -> bool:
    """Whether this member delays its shutdown because it has voted in an election that is still
    running. It waits at most STEP_TIMEOUT, and not at all if the whole cluster is stopping."""
    votes = state.in_election and state.server.vote is not None and not leaving.cluster
    return votes and state.now - leaving.since < STEP_TIMEOUT


def is_still_in_sync_set(state: State, register: Register, since: float) -> bool:
    """Whether this standby should delay its stop, because the primary is about to remove it from
    the synchronous standby set. The wait began at `since`, and lasts at most STEP_TIMEOUT."""
    record = state.recent_record(register.primary.name)
    if state.operations.cluster_stops or record is None or record.leaving or not register.sync_sets:
        return False
    kept = len(register.sync_set.members) <= state.settings.minimum_k
    counted = not kept and any(state.me in sync_set.members for sync_set in register.sync_sets)
    return counted and state.now - since < STEP_TIMEOUT
