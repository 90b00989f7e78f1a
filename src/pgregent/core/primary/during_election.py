"""What a primary does during an election to replace it: it cancels the election if it is healthy,
and otherwise votes.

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
    """Whether this primary may cancel an election to replace it. After cancelling one, it needs a
    successful test commit before it may cancel another, so a primary that cannot commit is
    replaced.

    A primary that cannot store the cancellation within STEP_TIMEOUT stops and votes, although that
    ends its sessions. The standbys have stopped receiving its asynchronous commits. Only its vote
    saves those commits, and the standbys wait only RECOVERY_LIMIT for that vote.
    """
    if state.operations.leaving is not None or role.requests_failover:
        return False
    if state.now - state.dcs.register_seen_at > STEP_TIMEOUT:
        return False
    return role.may_cancel_election or role.cancelled_round == register.round


def plan_during_election(state: State, role: Primary, register: Register) -> None:
    """React to an election that would replace this primary. Cancel it if PostgreSQL works and
    `_may_reclaim` allows that, or if PostgreSQL is restarting with all its WAL and nobody else
    could take over. Otherwise vote in it."""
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
            role.may_cancel_election, role.cancelled_round = False, register.round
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
    """Let an asynchronous primary whose PostgreSQL has crashed vote before the register shows an
    election; returns whether it is voting in that way. It reports the crash to the standbys first,
    because voting needs a disk write, which may hang."""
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
