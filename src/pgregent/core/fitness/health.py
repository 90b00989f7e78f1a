"""Whether this member's server can commit, and whether it could take over.

A server may respond to its agent although its disk hangs, or although every new session fails. Such
a primary steps down if a healthy standby can take over. If all members have the fault, as on shared
storage, the primary stays.
"""

from math import inf

from pgregent.core.fitness.scripts import pre_promote_failure
from pgregent.core.fitness.sound_preference import unfit_by_comparison
from pgregent.core.quorum import can_elect, wal_ends
from pgregent.core.state import State
from pgregent.core.timing import (
    ALIVE_WITHIN,
    LONG_WAIT,
    RESPONSE_GAP,
    STALL,
    give_up_fault_after,
    replace_slow_server_after,
    suspect_server_after,
)
from pgregent.core.types.observation import Fault, PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import CPU_THROTTLED, MEMBER_UNFIT
from pgregent.core.types.register import Register
from pgregent.core.types.settings import Settings


def silent_since(state: State) -> float:
    """The time from which the local PostgreSQL counts as unresponsive: its last response, moved
    forward for periods in which it was suspended or the agent was frozen."""
    return max(state.postgres.answered_at, state.server.resumed_at, state.server.silent_since)


def unresponsive_for(state: State) -> float:
    """Seconds for which the local PostgreSQL has not responded, not counting a suspension."""
    return max(0.0, min(state.now, state.server.suspended_at) - silent_since(state))


def is_only_suspended(state: State) -> bool:
    """Whether the server is suspended, or has just been resumed, and did not hang before that."""
    lately = state.is_suspended or state.now - state.server.resumed_at < RESPONSE_GAP
    return lately and _has_responded(state)


def was_suspended_during(state: State, seen: Postgres) -> bool:
    """Whether to ignore the observation `seen`, in which the local primary did not respond, because
    the guard had suspended it or the whole host was frozen. After a freeze, such an observation may
    arrive before the guard reports the suspension."""
    if seen.state is not PgState.UNKNOWN or state.postgres.state is not PgState.PRIMARY:
        return False
    was_frozen = state.now - state.agent.awake_since < RESPONSE_GAP
    return is_only_suspended(state) or (was_frozen and _has_responded(state))


def _has_responded(state: State) -> bool:
    return unresponsive_for(state) < suspect_server_after(state.settings.suspect_after)


def is_stalled(state: State) -> bool:
    """Whether the local server's disk or new sessions have failed for long enough to tell peers."""
    return state.postgres.fault is not None and state.postgres.fault.seconds >= STALL


def do_sessions_fail(state: State) -> bool:
    """Whether every new session on the local PostgreSQL fails."""
    return state.postgres.fault is not None and not state.postgres.fault.of_disk


def last_wal_from_primary(state: State, register: Register) -> float:
    """When this standby last received WAL from the primary; -inf unless it is streaming directly
    from there."""
    is_direct = state.server.upstream == register.primary and state.postgres.streaming
    return (state.postgres.wal_received_at if is_direct else 0.0) or float("-inf")


def is_position_old(state: State) -> bool:
    """Whether this standby may have received WAL that its agent has not seen for a long time,
    because its own server answers late."""
    postgres = state.postgres
    is_late = postgres.streaming and 0.0 < postgres.queried_at < state.now - RESPONSE_GAP
    return is_late or (postgres.state is PgState.UNKNOWN and state.server.is_standby)


def received_nothing_for(state: State, register: Register) -> float:
    """Seconds for which this standby is known to have received no WAL from the primary. The time
    since its server's last answer does not count."""
    if state.postgres.state is PgState.UNKNOWN:
        return 0.0
    return state.postgres.queried_at - last_wal_from_primary(state, register)


def sent_nothing_for(state: State, register: Register) -> float:
    """Seconds for which this primary's standbys are known to have received no WAL. Late reports
    leave that open, unless another standby's are up to date."""
    names = [member.name for member in register.sync_set.members]
    is_known = any(_reports_stream(state, name) for name in names)
    if not is_known and any(_may_have_unreported_wal(state, name) for name in names):
        return 0.0
    return min((state.now - peer.advanced_at for peer in state.peers.values()), default=inf)


def _reports_stream(state: State, name: str) -> bool:
    record = state.recent_record(name)
    return (
        record is not None and record.streaming and not (record.is_position_old or record.stalled)
    )


def _may_have_unreported_wal(state: State, name: str) -> bool:
    peer = state.peer(name)
    if peer.record is None or peer.is_down or state.silent_for(name) >= ALIVE_WITHIN:
        return False
    return peer.record.is_position_old or (peer.record.streaming and not state.recent_record(name))


def is_only_slow(
    settings: Settings,
    problems: tuple[Problem, ...],
    *,
    unanswered_for: float,
    without_wal_for: float,
    hang_limit: float,
) -> bool:
    """Whether a primary whose postmaster runs, but which does not answer its agent, counts as busy
    and not as hung. The primary's agent and the standbys both judge by this.

    New WAL is as good as an answer, so it has to be missing for the whole `hang_limit` too. That
    excuse lasts for the failover timeout. It has no limit while the CPU is throttled: the agent is
    as slow as its server, and the next primary would be no faster."""
    is_throttled = any(problem.kind == CPU_THROTTLED for problem in problems)
    is_in_time = is_throttled or unanswered_for < replace_slow_server_after(settings)
    return is_in_time and without_wal_for < hang_limit


def lasting_fault(state: State) -> Fault | None:
    """The local server's disk or session fault, if it has lasted long enough to act on. A freeze of
    the host does not count: a write that began just before it could not complete meanwhile."""
    if (fault := state.postgres.fault) is None:
        return None
    limit = give_up_fault_after(state.settings.suspect_after)
    observed_after = state.server.observed_at - state.agent.awake_since
    if 0.0 <= observed_after < fault.seconds:
        limit += state.agent.frozen_for
    if fault.of_disk and state.now - _unseen_flush_at(state) < limit:
        return None
    return fault if fault.seconds >= limit else None


def _unseen_flush_at(state: State) -> float:
    """When a standby last reported WAL that this primary has flushed after its last answer to the
    agent. Such WAL shows that the disk works, however slowly; -inf if there is none."""
    own = state.postgres.position
    if own is None or state.postgres.state is not PgState.PRIMARY:
        return -inf
    ends = ((peer, peer.record.position) for peer in state.peers.values() if peer.record)
    ahead = (p for p, end in ends if end and end.timeline == own.timeline and end.lsn > own.lsn)
    return max((peer.advanced_at for peer in ahead), default=-inf)


def why_unfit(state: State) -> str:
    """The fault that makes this member unfit to become the primary; empty if there is none. The
    operator's choices, such as the tag nofailover, are not considered."""
    if (fault := lasting_fault(state)) is not None:
        return fault.text
    if (storage := state.postgres.storage) is not None and not storage.allows_start:
        return storage.text
    problems = (*state.postgres.problems, *unfit_by_comparison(state))
    return next((p.text for p in problems if p.kind == MEMBER_UNFIT), "")


def is_eligible(state: State) -> bool:
    """Whether this member may become the primary. It may not if it is tagged nofailover, is kept on
    the old version after an upgrade, has paused replay, has a fault, or has just failed
    pre_promote."""
    withheld = state.settings.nofailover or state.is_kept or pre_promote_failure(state)
    return not (withheld or state.postgres.replay_paused or why_unfit(state))


def has_healthy_candidate(state: State, register: Register) -> bool:
    """Whether the healthy standbys could elect a replacement for this primary, which has a fault. A
    standby must have been healthy for a while, since a shared fault may end there first."""
    healthy = [
        record
        for name, peer in state.peers.items()
        if (record := state.recent_record(name)) is not None
        and record.state is PgState.STANDBY
        and not record.leaving
        and state.now - peer.stalled_at >= RESPONSE_GAP
    ]
    has_candidate = any(record.eligible and record.dcs_ok for record in healthy)
    return has_candidate and can_elect(register, wal_ends(healthy))


def needs_restart(state: State) -> bool:
    """Whether to restart PostgreSQL because new sessions keep failing. The primary is not restarted
    while all standbys that it hears have that fault too."""
    heard = [peer for name, peer in state.peers.items() if state.recent_record(name) is not None]
    if state.is_primary and heard and all(peer.sessions_fail for peer in heard):
        return False
    fault = lasting_fault(state)
    helps = fault is not None and fault.restart_helps and not fault.of_disk
    due = state.now - state.process.restarted_for_fault_at >= LONG_WAIT
    return helps and due and not state.settings.paused
