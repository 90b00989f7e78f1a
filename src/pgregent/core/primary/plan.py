"""Chooses a primary's next step from the state of its server. During an election to replace it, the
primary cancels the election if it is healthy, and otherwise votes.

Changes: durable, role, server.
"""

from pgregent.core.effects import Stop
from pgregent.core.failover.asynchronous import votes_from_disk
from pgregent.core.failover.early_votes import (
    begin_early_vote,
    expects_early_votes,
    vote_early,
    withdraw_early_votes,
)
from pgregent.core.failover.election import with_election, with_election_cancelled
from pgregent.core.failover.suspicion import reports_crash
from pgregent.core.failover.voting import vote_in_election
from pgregent.core.fitness.health import (
    has_healthy_candidate,
    is_only_slow,
    is_only_suspended,
    lasting_fault,
    sent_nothing_for,
)
from pgregent.core.primary.giving_way import others_could_take_over, request_failover
from pgregent.core.primary.in_place_restore import is_restored, why_not_served
from pgregent.core.primary.promotion import promote
from pgregent.core.primary.restart import (
    restart_if_wal_complete,
    restart_server,
    returns_after_shutdown,
    wal_end_while_starting,
)
from pgregent.core.primary.serving import apply_sync_set, serve
from pgregent.core.reasons import Reason
from pgregent.core.register_writes import write_register
from pgregent.core.replication.stuck_standby import restart_if_stuck
from pgregent.core.requests import new_incarnation, request, restart_if_sessions_fail
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.timing import (
    GIVE_WAY_AFTER,
    LONG_WAIT,
    SETTLE_TIME,
    STEP_TIMEOUT,
    stop_server_after,
)
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register
from pgregent.core.wal.damaged_wal import repair_wal
from pgregent.core.wal.high_water import reset_if_wal_lost


def plan_primary(state: State, role: Primary, register: Register) -> None:
    """Choose the next step of the member that the register names as the primary: promote or restart
    PostgreSQL, serve clients, react to an election, or ask another member to take over."""
    if is_restored(state, register):
        state.why = why_not_served(state, register)
        role.requests_failover = True
        if register.electing:
            # The standbys go on with the cluster, and must not take this WAL for the primary's.
            state.durable = new_incarnation(state.durable, Stage.CLONE)
    elif register.electing:
        _plan_during_election(state, role, register)
    elif not _plan_early_vote(state, role, register):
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
            _stop_if_unresponsive(state, register)


def _stop_if_unresponsive(state: State, register: Register) -> None:
    """Kill a primary that does not respond, so that a standby takes over. Without a successor, a
    kill adds a crash recovery to the outage, so the server must also have stopped working."""
    silent = state.now - max(state.postgres.answered_at, state.observing_since)
    state.explain("unresponsive", "waiting for PostgreSQL to respond")
    limit = state.settings.primary_start_timeout
    if state.server.opened:
        limit = stop_server_after(state.settings.suspect_after)
    if state.postgres.postmaster_runs and is_only_slow(
        state.settings,
        state.postgres.problems,
        unanswered_for=silent,
        without_wal_for=sent_nothing_for(state, register),
        hang_limit=stop_server_after(state.settings.suspect_after),
    ):
        return
    if silent <= limit or state.running_effect is not None or state.settings.paused:
        return
    idle = min(silent, state.now - state.postgres.wrote_wal_at)
    idle_limit = max(LONG_WAIT, state.settings.primary_start_timeout)
    if has_healthy_candidate(state, register):
        why = "a standby can take over"
    elif idle > idle_limit:
        why = f"has written no WAL for {idle:.0f} s"
    else:
        state.explain(
            "unresponsive",
            "waiting for PostgreSQL to respond; no standby can take over, so it is restarted only "
            f"after {idle_limit:.0f} s without new WAL",
        )
        return
    state.explain(
        "unresponsive",
        f"PostgreSQL has not responded to a new connection for {silent:.0f} s, and {why}",
    )
    request(state, Stop(immediate=True), preempt=True)


def _handle_fault(state: State, role: Primary, register: Register) -> bool:
    """React to a lasting fault of the running primary: request a failover if healthy standbys can
    elect a primary, else restart PostgreSQL if that may cure failing sessions. Returns whether it
    acted. The request writes no event or file, because a hanging disk would then block the agent
    too."""
    fault = lasting_fault(state)
    if fault is None or state.settings.paused:
        return False
    if has_healthy_candidate(state, register):
        state.why = Reason("requesting_failover", fault.text)
        role.requests_failover = True
        return True
    return state.dcs.ok and restart_if_sessions_fail(state)


def _may_reclaim(state: State, role: Primary, register: Register) -> bool:
    """Whether this primary may cancel an election to replace it. After cancelling one, it needs a
    successful test commit before it may cancel another, so a primary that cannot commit is
    replaced.

    A primary that cannot store the cancellation within STEP_TIMEOUT stops and votes, although that
    ends its sessions. The standbys have stopped receiving its asynchronous commits. Only its vote
    saves those commits, and the standbys wait only a limited time for that vote.
    """
    if role.requests_failover:
        return False
    if state.now - state.dcs.register_seen_at > STEP_TIMEOUT:
        return False
    return role.may_cancel_election or role.cancelled_round == register.round


def _plan_during_election(state: State, role: Primary, register: Register) -> None:
    """React to an election that would replace this primary. Cancel it if `_may_reclaim` allows
    that, and PostgreSQL works or returns after a clean shutdown. Also cancel it if PostgreSQL is
    restarting with all its WAL and nobody else could take over. Otherwise vote in it."""
    postgres = state.postgres
    waited = state.now - state.dcs.register_seen_at
    if postgres.state is PgState.PRIMARY and _may_reclaim(state, role, register):
        state.explain(
            "election",
            "this primary is healthy: cancelling the election that was started against it",
        )
        # A suspended server commits nothing, and may not resume until the election is cancelled.
        if state.server.applied is None and not state.is_suspended:
            apply_sync_set(state, register)
        elif postgres.answered_at > state.dcs.register_seen_at or is_only_suspended(state):
            # Another barrier re-arms it, and shows that acknowledgements still come.
            role.cancelled_round = register.round
            role.may_cancel_election = False
            state.server.confirmed = state.server.barrier = None
            why = f"election cancelled: {state.me.name} is healthy and remains the primary"
            write_register(state, with_election_cancelled(register, why))
        return
    if (end := wal_end_while_starting(state, register)) is not None:
        # It cannot vote, and perhaps nobody can: all lost their power with the same WAL.
        short = reset_if_wal_lost(state, end)
        if not short and not others_could_take_over(state, register):
            why = f"election cancelled: {state.me.name} has all its WAL, and restarts"
            write_register(state, with_election_cancelled(register, why))
        return
    if returns_after_shutdown(state, register) and _may_reclaim(state, role, register):
        # To vote, it would have to start as a standby, which empties its unlogged tables.
        role.cancelled_round = register.round
        role.may_cancel_election = False
        why = f"election cancelled: {state.me.name} was shut down cleanly, and restarts"
        write_register(state, with_election_cancelled(register, why))
        return
    gone = postgres.state in (PgState.PRIMARY, PgState.STOPPED)
    gone = gone and not votes_from_disk(state, register)
    if gone and waited < SETTLE_TIME:
        state.explain(
            "election", "election in progress: waiting for the standbys to elect a new primary"
        )
        return
    vote_in_election(state, register)


def _plan_early_vote(state: State, role: Primary, register: Register) -> bool:
    """Let a crashed primary whose WAL the standbys need vote before the register shows an election;
    returns whether it is voting in that way. It reports the crash to the standbys first, because
    voting needs a disk write, which may hang."""
    is_expected = role.requests_failover and expects_early_votes(state, register)
    if is_expected:
        begin_early_vote(state, register)
    if not state.votes_early:
        return False
    why = reports_crash(state.me.name)
    if role.requests_failover:
        vote_early(state, register, why)
        if not is_expected:
            write_register(state, with_election(register, why))
    else:
        withdraw_early_votes(state, register)
    return True
