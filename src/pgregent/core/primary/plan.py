"""Chooses a primary's next step from the state of its server.

Changes: durable, role, server.
"""

from pgregent.core.damaged_wal import repair_wal
from pgregent.core.effects import Stop
from pgregent.core.health import (
    has_healthy_candidate,
    is_still_committing,
    lasting_fault,
    slow_limit,
)
from pgregent.core.in_place_restore import is_restored, why_not_served
from pgregent.core.primary.during_election import plan_during_election, plan_early_vote
from pgregent.core.primary.giving_way import request_failover
from pgregent.core.primary.promotion import promote
from pgregent.core.primary.restart import (
    restart_if_wal_complete,
    restart_server,
    wal_end_while_starting,
)
from pgregent.core.primary.serving import serve
from pgregent.core.reasons import Reason
from pgregent.core.requests import new_incarnation, request, restart_if_sessions_fail
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.stuck_standby import restart_if_stuck
from pgregent.core.timing import GIVE_WAY_AFTER, stop_server_after
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register


def plan_primary(state: State, role: Primary, register: Register) -> None:
    """Choose the next step of the member that the register names as the primary: promote or restart
    PostgreSQL, serve clients, react to an election, or ask another member to take over."""
    if is_restored(state, register):
        role.requests_failover, state.why = True, why_not_served(state, register)
        if register.electing:
            # The standbys go on with the cluster, and must not take this WAL for the primary's.
            state.durable = new_incarnation(state.durable, Stage.CLONE)
    elif register.electing:
        plan_during_election(state, role, register)
    elif not plan_early_vote(state, role, register):
        state.server.vote = None
        if not restart_if_stuck(state, 0.0):
            _plan_server(state, role, register)


def _plan_server(state: State, role: Primary, register: Register) -> None:
    postgres = state.postgres
    match postgres.state:
        case PgState.PRIMARY if postgres.position and postgres.position.timeline != register.term:
            timeline = role.fenced_on = postgres.position.timeline
            state.explain(
                "fenced",
                f"PostgreSQL runs on timeline {timeline} instead of {register.term}; stopping it",
            )
            state.announce("fenced", state.why)
            request(state, Stop(immediate=True))
        case PgState.PRIMARY if _handle_fault(state, role, register):
            pass
        case PgState.PRIMARY:
            serve(state, role, register)
        case PgState.STANDBY if postgres.damaged_wal:
            if repair_wal(state, register) > GIVE_WAY_AFTER:
                request_failover(state, role, register)
        case PgState.STANDBY:
            promote(state, role, register)
        case PgState.STOPPED:
            restart_server(state, role, register)
        case PgState.ABSENT:
            state.explain(
                "requesting_failover", "the data directory is missing: requesting a failover"
            )
            request_failover(state, role, register)
        case PgState.STARTING if (end := wal_end_while_starting(state, register)) is not None:
            restart_if_wal_complete(state, role, end)
        case PgState.STARTING:
            state.explain("recovering", "waiting for PostgreSQL to finish recovery")
        case PgState.UNKNOWN:
            _stop_if_unresponsive(state)


def _stop_if_unresponsive(state: State) -> None:
    silent = state.now - max(state.postgres.answered_at, state.observing_since)
    state.explain("unresponsive", "waiting for PostgreSQL to respond")
    limit = state.settings.primary_start_timeout
    if state.server.opened:
        limit = stop_server_after(state.settings.suspect_after)
    if is_still_committing(state):
        limit = max(limit, slow_limit(state.postgres.problems))
    if silent > limit and state.running_effect is None and not state.settings.paused:
        state.explain(
            "unresponsive",
            f"PostgreSQL has not responded to a new connection for {silent:.0f} s; stopping it",
        )
        request(state, Stop(immediate=True), preempt=True)


def _handle_fault(state: State, role: Primary, register: Register) -> bool:
    """React to a lasting fault of the running primary: request a failover if a healthy standby
    exists, else restart PostgreSQL if new sessions fail. Returns whether it acted. The request
    writes no event or file, because a hanging disk would then block the agent too."""
    fault = lasting_fault(state)
    if fault is None or state.settings.paused:
        return False
    if has_healthy_candidate(state, register, fault):
        role.requests_failover, state.why = True, Reason("requesting_failover", fault.text)
        return True
    return state.dcs.ok and restart_if_sessions_fail(state)
