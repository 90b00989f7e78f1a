"""A member's part in an election: it seals, votes, completes its WAL, and names the winner."""

from collections.abc import Mapping

from pgregent.core.cascading import examine
from pgregent.core.effects import (
    CatchUp,
    CompleteLog,
    ReadLog,
    Seal,
    Start,
    Stop,
)
from pgregent.core.failover.asynchronous import (
    bearable,
    can_complete,
    lacks,
    present,
    votes_from_disk,
)
from pgregent.core.failover.election import (
    appoint,
    catching_up,
    choose,
    rank,
    renew_eligibility,
    votes,
)
from pgregent.core.failover.replay_lag import prefer_replayed
from pgregent.core.failover.slot_preference import prefer_slots
from pgregent.core.requests import do, write
from pgregent.core.state import State
from pgregent.core.synchronous_standbys import reserves
from pgregent.core.types import Incarnation, PgState, Register, Stage, Vote
from pgregent.core.wal_high_water import disown_if_short

TURN = 0.1
"""Seconds between the turns of the members that could start an election or name its winner."""
WORD_PATIENCE = 2.0
"""Seconds after the start of an election within which the others' votes and WAL high-water marks
arrive through the DCS, if the members cannot reach each other."""
RESERVE_PATIENCE = 0.5
"""Seconds that an election waits for the votes of standbys with a low sync_priority."""
VOTE_PATIENCE = 5.0
"""Seconds without an answer after which a member that should vote stops its server."""
CATCH_UP_TURN = 3.0
"""Seconds that a voter has to complete its WAL before the next one tries, too."""
OUTGROWN_RESTART = 10.0
"""Seconds between restarts of a standby that raise its parameters to its primary's."""


def seal_and_vote(state: State, register: Register) -> None:
    """Stop receiving WAL of earlier terms, and report the end of WAL."""
    if state.server.vote is not None and not state.server.catches_up:
        disown_if_short(state, state.server.vote.position)
    voted = state.server.vote is not None and state.server.vote.round == register.round
    from_disk = votes_from_disk(state, register)
    starts = state.postgres.state is PgState.STOPPED and not from_disk
    if voted and not is_outgrown(state) and not starts:
        renew_eligibility(state)
        return
    match state.postgres.state:
        case PgState.PRIMARY:
            state.why = "election in progress: stopping PostgreSQL to vote from the WAL on disk"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if state.durable.stage is Stage.CLONE:
            state.why = "the data directory must be recloned; stopping PostgreSQL"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if state.server.reached and not examine(state, state.server.reached):
            state.why = (
                "checking the timeline received from the cascading upstream "
                f"{state.durable.relayed.name}"
            )
        case PgState.STANDBY if state.durable.promoting:
            state.why = "election in progress: stopping PostgreSQL to abort its promotion"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if is_outgrown(state):
            state.why = (
                "election in progress: restarting PostgreSQL so that WAL replay can continue"
            )
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY:
            state.why = (
                f"election in progress (round {register.round}): disconnecting from the old "
                "primary to vote (seal)"
            )
            do(state, Seal(register.round), preempt=not isinstance(state.pg, Stop | Start))
        case PgState.STOPPED if from_disk:
            state.why = "election in progress: reading the end of WAL from disk to vote"
            do(state, ReadLog(register.round))
        case PgState.STOPPED if state.durable.stage is Stage.NONE:
            state.why = "election in progress: starting PostgreSQL without an upstream to vote"
            if state.postgres.disk_timeline:
                do(state, Start(register.term, None, None))
        case PgState.UNKNOWN:
            stop_if_silent(state, VOTE_PATIENCE)
        case PgState.STARTING:
            state.why = "election in progress: waiting for PostgreSQL to finish recovery"
        case _:
            state.why = "election in progress: cannot vote without a usable data directory"


def try_appoint(state: State, register: Register) -> None:
    """Name the new primary once the votes suffice: the winner at once, the others in turn."""
    cast = prefer_slots(state, register, present(state, register, votes(state, register)))
    cast = prefer_replayed(state, register, cast)
    counted, waits = bearable(state, register, cast)
    winner = choose(counted, cast)
    if (found := catching_up(counted, cast)) is not None:
        completes = found[1] and counted != register and can_complete(state, found[0])
        if winner is None or completes:
            _catch_up(state, register, cast, *found)
            return
    if winner is None and waits:
        state.why = waits
        return
    if winner is None:
        if state.server.vote is not None:
            have = ", ".join(sorted(m.name for m in cast))
            state.why = (
                f"election is waiting for more votes (round {register.round}); so far: {have}"
            )
            if {m.name for m in register.named} <= {m.name for m in cast}:
                state.why += (
                    "; all members have voted, but some have lost WAL: restore their data, or "
                    "run `pgregent failover --accept-loss`"
                )
        return
    if winner == state.me:
        turn = WORD_PATIENCE if _may_be_short(state, register, cast) else 0.0
    else:
        turn = TURN * (2 + rank(state, frozenset(cast)))
    if any(record.incarnation not in cast for record in reserves(state, register)):
        turn += RESERVE_PATIENCE
    if state.now - state.register_seen_at >= turn:
        why = f"{winner.name} was elected, with all acknowledged commits"
        if counted != register:
            behind = lacks(state, register, cast)
            why = f"{winner.name} was elected, lacking {behind} bytes of WAL as far as is known"
        write(state, appoint(state, register, winner, cast, why))


def _may_be_short(state: State, register: Register, cast: Mapping[Incarnation, Vote]) -> bool:
    """Whether another member may know that this one has lost WAL: this agent has just started, and
    has neither a heartbeat nor a vote from that member."""
    young = state.now - state.started_at < state.settings.startup_grace
    silent = [m for m in register.named if m not in cast and m != state.me]
    return young and any(state.peer(m.name).heard_at < state.started_at for m in silent)


def _catch_up(
    state: State,
    register: Register,
    cast: Mapping[Incarnation, Vote],
    source: Incarnation,
    heirs: tuple[Incarnation, ...],
) -> None:
    """Have the furthest eligible voter stream what only an ineligible one has."""
    vote = cast[source]
    state.why = f"only {source.name} has all commits, but cannot be promoted: {vote.reason}"
    if state.me not in heirs:
        return
    turn = heirs.index(state.me) * CATCH_UP_TURN
    if state.now - state.register_seen_at < turn or state.pg is not None:
        return
    record = state.peer(source.name).record
    if record is None or record.state is not PgState.STOPPED:
        state.why += f"; streaming the missing WAL from {source.name}"
        do(state, CatchUp(register.round, source, vote.position.lsn))
    elif cast[state.me].position.timeline == vote.position.timeline:
        state.why += f"; fetching the missing WAL from the disk of {source.name}"
        do(state, CompleteLog(register.round, source, vote.position.lsn))


def end_catching_up(state: State, register: Register) -> None:
    """After the election, stop streaming from another voter: this member has to know its end of WAL
    before it follows the primary or is promoted."""
    if state.postgres.state is PgState.STARTING:
        # It accepts no connections, so it can neither have been a voter nor be sealed.
        state.server.catches_up = False
    if state.server.catches_up:
        takes_wal = isinstance(state.pg, CatchUp | CompleteLog)
        do(state, Seal(register.round), preempt=takes_wal)


def is_silent(state: State, limit: float) -> bool:
    """Whether its server has not answered for `limit` seconds, and the agent may act on that."""
    since = max(state.postgres.answered_at, state.attentive_since)
    return state.now - since > limit and state.pg is None and not state.settings.paused


def stop_if_silent(state: State, limit: float) -> None:
    state.why = "waiting for PostgreSQL to respond"
    if is_silent(state, limit):
        state.why = "PostgreSQL has not responded for too long; stopping it"
        state.start_failures += 1
        do(state, Stop(immediate=True))


def is_outgrown(state: State) -> bool:
    """Whether a restart would let its replay go on."""
    lately = state.now - state.server_started_at < OUTGROWN_RESTART
    return state.postgres.outgrown and not lately
