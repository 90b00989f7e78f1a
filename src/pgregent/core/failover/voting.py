"""A member's part in an election: it stops receiving WAL from the old primary (seals), votes with
its end of WAL, fetches missing WAL from another voter if needed, and records the winner.

Changes: process, rejoining, server.
"""

from collections.abc import Mapping
from dataclasses import replace

from pgregent.core.effects import CatchUp, CompleteWal, ReadWalEnd, Seal, Start, Stop
from pgregent.core.failover.asynchronous import (
    can_fetch_from,
    missing_wal_bytes,
    required_sync_sets,
    votes_from_disk,
    without_silent_primaries,
)
from pgregent.core.failover.election import (
    catch_up_plan,
    choose_winner,
    rank,
    renew_eligibility,
    votes,
    with_winner,
)
from pgregent.core.failover.first_standbys import needs_as_standby, wait_for_late_votes
from pgregent.core.failover.lost_voters import winner_or_substitute
from pgregent.core.failover.replay_lag import prefer_replayed
from pgregent.core.failover.site_preference import prefer_site
from pgregent.core.failover.slot_preference import prefer_slots
from pgregent.core.failover.subscriptions import is_wal_offered, why_wait_for_offered_wal
from pgregent.core.quorum import missing_voters
from pgregent.core.reasons import Reason
from pgregent.core.register_writes import write_register
from pgregent.core.replication.cascading import verify_timeline
from pgregent.core.replication.stuck_standby import is_locked, restart_if_stuck
from pgregent.core.requests import request
from pgregent.core.state import State
from pgregent.core.timing import (
    CATCH_UP_LIMIT,
    FAILOVER_TIME,
    HEARTBEAT,
    NEWS_WITHIN,
    RESTART_TIME,
    STEP_TIMEOUT,
)
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Vote, early_round
from pgregent.core.types.register import Incarnation, Register
from pgregent.core.wal.damaged_wal import repair_wal
from pgregent.core.wal.high_water import reset_if_wal_lost


def seal_and_vote(state: State, register: Register) -> None:
    """Take the next step towards this member's vote: stop or start PostgreSQL if necessary, stop
    receiving WAL from the old primary (seal), and find the end of WAL that the vote reports."""
    if state.server.vote is not None and not state.server.catching_up:
        state.rejoining.voted_end = state.server.vote.position
        reset_if_wal_lost(state, state.server.vote.position)
    voted = state.server.vote is not None and state.server.vote.round == register.round
    from_disk = votes_from_disk(state, register)
    starts = state.postgres.state is PgState.STOPPED and not from_disk
    if voted and not needs_parameter_restart(state) and not starts:
        renew_eligibility(state)
        repair_wal(state, register)
        return
    sealed = state.server.sealed_timeline
    match state.postgres.state:
        case PgState.PRIMARY:
            state.explain(
                "election", "election in progress: stopping PostgreSQL to vote from the WAL on disk"
            )
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if state.durable.stage is Stage.CLONE:
            state.explain("cloning", "the data directory must be recloned; stopping PostgreSQL")
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if sealed and not verify_timeline(state, sealed):
            state.explain(
                "election", "election in progress: checking the WAL from a cascading upstream"
            )
        case PgState.STANDBY if state.durable.promoting and not state.postgres.damaged_wal:
            state.explain(
                "election", "election in progress: stopping PostgreSQL to abort its promotion"
            )
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if needs_parameter_restart(state):
            state.explain(
                "election",
                "election in progress: restarting PostgreSQL so that WAL replay can continue",
            )
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY:
            state.explain(
                "election",
                "election in progress: disconnecting from the old primary to vote (seal)",
            )
            # A seal that was begun for an early vote also serves this election, so let it finish.
            is_early = not state.votes_early and state.running_effect == Seal(
                early_round(register.seq - 1)
            )
            waits = is_early or isinstance(state.running_effect, Stop | Start)
            request(state, Seal(register.round), preempt=not waits)
        case PgState.STOPPED if from_disk:
            state.explain(
                "election", "election in progress: reading the end of WAL from disk to vote"
            )
            request(state, ReadWalEnd(register.round))
        case PgState.STOPPED if state.durable.stage is Stage.NONE:
            state.explain(
                "election", "election in progress: starting PostgreSQL without an upstream to vote"
            )
            if state.postgres.disk_timeline:
                request(state, Start(register.term, None, None))
        case PgState.UNKNOWN:
            stop_if_silent(state, STEP_TIMEOUT)
        case PgState.STARTING:
            state.explain(
                "election", "election in progress: waiting for PostgreSQL to finish recovery"
            )
        case _:
            state.explain(
                "cannot_vote", "election in progress: cannot vote without a usable data directory"
            )


def vote_in_election(state: State, register: Register) -> None:
    """Vote in the election that the register shows, and record the winner once there are enough
    votes."""
    vote = state.server.vote
    if vote is not None and vote.round == early_round(register.seq - 1):
        # No register in between could have lifted the seal.
        state.server.vote = replace(vote, round=register.round)
        state.server.voted_at = state.now
    # A stuck server is not restarted at once: the other members may not need its vote, or may be
    # streaming its WAL.
    if not restart_if_stuck(state, CATCH_UP_LIMIT if vote else FAILOVER_TIME):
        seal_and_vote(state, register)
    if (elected := elect_winner(state, register)) is not None:
        write_register(state, elected)


def elect_winner(state: State, register: Register) -> Register | None:
    """The register that names the election's winner, if this member should write it now; else None.
    The winner normally writes at once. The other voters wait their turns, in case the winner does
    not. If this member first needs WAL from another voter, that transfer is requested instead."""
    cast = without_silent_primaries(state, register, votes(state, register))
    if (why := why_wait_for_offered_wal(state, register, cast)) is not None:
        if state.server.vote is not None and not state.postgres.damaged_wal:
            state.why = why
        return None
    cast = prefer_slots(state, register, cast)
    cast = _prefer_responsive(state, cast)
    cast = prefer_replayed(state, register, cast)
    counted, waits = required_sync_sets(state, register, cast)
    if waits is not None:
        state.server.awaited_primary_at = state.now
    anywhere = cast
    cast = prefer_site(state, register, cast)
    winner = choose_winner(counted, cast)
    if (found := catch_up_plan(counted, cast)) is not None:
        # Fetch the WAL of a voter that is passed over only for its site, so that it needs no
        # rewind.
        is_worth = counted != register or anywhere[found[0]].eligible
        is_worth = is_worth or is_wal_offered(state, register)
        if winner is not None and not is_worth:
            first = with_winner(state, register, winner, cast, register.why).sync_set
            is_worth = needs_as_standby(state, first, found[0])
        completes = found[1] and is_worth and can_fetch_from(state, found[0])
        if winner is None or completes:
            _catch_up(state, register, cast, *found)
            return None
    if winner is None:
        if not state.postgres.damaged_wal:
            state.why = waits or _why_no_winner(state, register, cast)
        return None
    best = winner
    if (winner := winner_or_substitute(state, register, cast, best)) is None:
        state.explain("election", f"election in progress: waiting to hear from {best.name} again")
        return None
    if winner == state.me:
        turn = NEWS_WITHIN if _may_have_lost_wal(state, register, cast) else 0.0
    else:
        turn = HEARTBEAT * (2 + rank(state, frozenset(cast)))
    why = f"{winner.name} was elected, with all acknowledged commits"
    if counted != register:
        behind = missing_wal_bytes(state, register, cast)
        why = f"{winner.name} was elected, without {behind} bytes of the WAL last reported"
    elected = with_winner(state, register, winner, cast, why)
    turn += wait_for_late_votes(state, register, elected.sync_set, cast)
    return elected if state.now - state.dcs.register_seen_at >= turn else None


def _prefer_responsive(state: State, cast: Mapping[Incarnation, Vote]) -> dict[Incarnation, Vote]:
    """The votes, with the lowest priority for each voter that has fallen silent during a long
    election. Such a voter wins only if it has more WAL than the others."""
    silent = {m for m in cast if m != state.me and state.silent_for(m.name) > STEP_TIMEOUT}
    return {m: replace(vote, priority=-1) if m in silent else vote for m, vote in cast.items()}


def _why_no_winner(state: State, register: Register, cast: Mapping[Incarnation, Vote]) -> Reason:
    if state.server.vote is None:
        return state.why
    have = sorted(m.name for m in cast)
    text = f"election is waiting for more votes; so far: {', '.join(have)}"
    if any(m.name not in have for m in register.named):
        shortfall = missing_voters(register, {m: vote.position for m, vote in cast.items()})
        return shortfall.reason if shortfall else Reason("waiting_for_votes", text)
    return Reason(
        "all_lost_wal",
        f"{text}; all members have voted, but some seem to have lost WAL: check that the right "
        "disks are mounted, or restore their data; only if that is impossible, run "
        "`pgregent failover --accept-loss`",
    )


def _may_have_lost_wal(state: State, register: Register, cast: Mapping[Incarnation, Vote]) -> bool:
    """Whether this member might have lost WAL without knowing, as after a snapshot restore: its
    agent has just started, and some member that could tell it has sent neither a heartbeat nor a
    vote."""
    young = state.now - state.started_at < state.settings.startup_grace
    silent = [m for m in register.named if m not in cast and m != state.me]
    return young and any(state.peer(m.name).heard_at < state.started_at for m in silent)


def _catch_up(
    state: State,
    register: Register,
    cast: Mapping[Incarnation, Vote],
    source: Incarnation,
    candidates: tuple[Incarnation, ...],
) -> None:
    """If this member is one of the `candidates`, fetch missing WAL from `source`, a voter that has
    all commits but may not be promoted. The candidates begin in turn, the most advanced first."""
    vote = cast[source]
    if state.postgres.damaged_wal:
        return
    state.explain(
        "completing_wal",
        f"only {source.name} has all commits, but cannot be promoted: {vote.reason}",
    )
    if state.me not in candidates:
        return
    turn = candidates.index(state.me) * FAILOVER_TIME
    if state.now - state.dcs.register_seen_at < turn or state.running_effect is not None:
        return
    record = state.peer(source.name).record
    if record is not None and record.damaged_wal:
        return  # A walreceiver would overwrite the intact start of its own last segment.
    later_timeline = cast[state.me].position.timeline != vote.position.timeline
    if record is None or not (record.state is PgState.STOPPED or is_locked(record)):
        state.why += f"; streaming the missing WAL from {source.name}"
        request(
            state,
            CatchUp(
                round=register.round,
                source=source,
                until=vote.position.lsn,
                later_timeline=later_timeline,
            ),
        )
    elif not later_timeline:
        state.why += f"; fetching the missing WAL from the disk of {source.name}"
        request(state, CompleteWal(round=register.round, source=source, until=vote.position.lsn))


def end_catching_up(state: State, register: Register) -> None:
    """After the election, stop streaming from another voter: this member has to know its end of WAL
    before it follows the primary or is promoted."""
    if state.postgres.state is PgState.STARTING:
        # It accepts no connections, so it can neither have been a voter nor be sealed.
        state.server.catching_up = False
    if state.server.catching_up:
        takes_wal = isinstance(state.running_effect, CatchUp | CompleteWal)
        request(state, Seal(register.round), preempt=takes_wal)


def is_silent(state: State, limit: float) -> bool:
    """Whether the local PostgreSQL has not answered for `limit` seconds, and the agent may
    intervene: no other action on the server is running, and the cluster is not paused."""
    since = max(state.postgres.answered_at, state.observing_since)
    return state.now - since > limit and state.running_effect is None and not state.settings.paused


def stop_if_silent(state: State, limit: float) -> None:
    state.explain("unresponsive", "waiting for PostgreSQL to respond")
    if is_silent(state, limit):
        state.explain("unresponsive", "PostgreSQL has not responded for too long; stopping it")
        state.process.start_failures += 1
        request(state, Stop(immediate=True))


def needs_parameter_restart(state: State) -> bool:
    """Whether to restart this standby because WAL replay has paused over settings that are lower
    than the primary's, such as max_connections. False if the server was started only recently."""
    lately = state.now - state.process.started_at < RESTART_TIME
    return state.postgres.needs_higher_parameters and not lately
