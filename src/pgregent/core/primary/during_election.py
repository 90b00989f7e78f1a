"""A primary cancels the election against it if it is healthy, and otherwise votes.

Changes: role, server.
"""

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
from pgregent.core.health import is_only_suspended
from pgregent.core.primary.giving_way import others_could_take_over
from pgregent.core.primary.restart import wal_end_while_starting
from pgregent.core.primary.serving import apply_sync_set
from pgregent.core.requests import write_register
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.timing import SETTLE_TIME, STEP_TIMEOUT
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register
from pgregent.core.wal_high_water import reset_if_wal_lost


def _may_reclaim(state: State, role: Primary, register: Register) -> bool:
    """Whether this primary may cancel the election: once per acknowledged barrier, so that a
    primary that gets no acknowledgements gives way.

    A primary that cannot reach the DCS gives way after STEP_TIMEOUT, although that ends its
    sessions. The sealed standbys receive none of its asynchronous commits, and they wait only
    RECOVERY_LIMIT for the vote that saves those commits.
    """
    if state.operations.leaving is not None or role.down:
        return False
    if state.now - state.dcs.register_seen_at > STEP_TIMEOUT:
        return False
    return role.reclaim_armed or role.reclaim_round == register.round


def plan_during_election(state: State, role: Primary, register: Register) -> None:
    """Cancel the election against this primary if its PostgreSQL is alive; else vote."""
    postgres = state.postgres
    waited = state.now - state.dcs.register_seen_at
    if postgres.state is PgState.PRIMARY and _may_reclaim(state, role, register):
        state.explain(
            "election",
            "this primary is healthy: cancelling the election that was started against it",
        )
        if state.server.applied is None:
            apply_sync_set(state, register)
        elif postgres.answered_at > state.dcs.register_seen_at or is_only_suspended(state):
            # Another barrier re-arms it, and shows that acknowledgements still come.
            role.reclaim_armed, role.reclaim_round = False, register.round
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
    gone = postgres.state in (PgState.PRIMARY, PgState.STOPPED)
    gone = gone and not votes_from_disk(state, register)
    if gone and waited < SETTLE_TIME:
        state.explain(
            "election", "election in progress: waiting for the standbys to elect a new primary"
        )
        return
    vote_in_election(state, register)


def plan_early_vote(state: State, role: Primary, register: Register) -> bool:
    """Let a crashed asynchronous primary vote early; returns whether it has. The standbys have
    heard of the crash by then: saving the seal may hang with the disk."""
    is_expected = role.down and expects_early_votes(state, register)
    if is_expected:
        begin_early_vote(state, register)
    if not state.votes_early:
        return False
    why = reports_crash(state.me.name)
    if role.down:
        vote_early(state, register, why)
        if not is_expected:
            write_register(state, with_election(register, why))
    else:
        withdraw_early_votes(state, register)
    return True
