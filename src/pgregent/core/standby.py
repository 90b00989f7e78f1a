"""What a member does that is not the primary: follow the primary, watch it, and elect another."""

from collections.abc import Mapping
from dataclasses import replace

from pgregent.core.asynchronous import (
    bearable,
    can_complete,
    lacks,
    present,
    votes_from_disk,
)
from pgregent.core.copying import copied, copy_source
from pgregent.core.durability import reserves
from pgregent.core.effects import (
    CatchUp,
    Checkpoint,
    Clone,
    CompleteLog,
    Follow,
    ReadLog,
    Rewind,
    Seal,
    Start,
    Stop,
)
from pgregent.core.election import (
    appoint,
    catching_up,
    choose,
    elect,
    pre_vote,
    rank,
    renew_eligibility,
    suspicion,
    votes,
    wants_probe,
)
from pgregent.core.history import Rejoin, fork, fork_is_final, rejoin
from pgregent.core.logical_slots import prefer_slots
from pgregent.core.proved import disown_if_short
from pgregent.core.relay import avoid_relay, called, examine, is_proven, upstream
from pgregent.core.slots import look_after_slots
from pgregent.core.state import Leaving, State
from pgregent.core.types import Incarnation, PgState, Register, Stage, Vote
from pgregent.core.work import address, do, probe, remake, write

TURN = 0.1
"""Seconds between the turns of those who could begin an election or make an appointment."""
WORD_PATIENCE = 2.0
"""Seconds from the beginning of an election in which the others' votes, and what they know of this
member's log, come through the DCS if the members do not reach each other."""
RESERVE_PATIENCE = 0.5
"""Seconds that an appointment waits for the votes of standbys with a low sync_priority."""
OPENING_PATIENCE = 2.0
"""Seconds that a stopped member waits for a new primary to open: if they share a machine or its
disk, recovery here would slow the primary down."""
VOTE_PATIENCE = 5.0
"""Seconds without an answer after which a member that should vote stops its server."""
START_ATTEMPTS = 5
"""Failed starts after which a data directory is set aside, and replaced by a clone."""
CATCH_UP_TURN = 3.0
"""Seconds that a voter has to complete its log before the next one tries, too."""
STUCK_RESTART = 5.0
STUCK_LIMIT = 60.0
"""Seconds without streaming and without progress after which a standby is started again, once in a
term, and after which it has the primary copied."""
OUTGROWN_RESTART = 10.0
"""Seconds between restarts of a standby that raise its parameters to its primary's."""
EARLIER_LIFE = (
    "this member was the primary, but its state or log from then is gone: put that back, or start "
    "another member of the rule"
)


def plan_standby(state: State) -> None:
    """Follow the primary of the newest register, or take part in its election."""
    register = state.register
    assert register is not None
    state.down = False
    if _source_was_superseded(state, register):
        state.why = "the primary that it was rewound from is superseded: it has to be cloned"
        state.durable = replace(state.durable, stage=Stage.CLONE)
        do(state, Stop(immediate=True), preempt=True)
        return
    disown_if_promoted_by_hand(state, register)
    if state.durable.stage is Stage.CLONE and state.postgres.state is PgState.STANDBY:
        state.why = "its data directory has to be cloned: stopping"
        do(state, Stop(immediate=False), preempt=True)
        return
    if register.electing:
        seal_and_vote(state, register)
        try_appoint(state, register)
        return
    state.server.vote = None
    _watch(state, register)
    match state.postgres.state:
        case PgState.PRIMARY:
            state.why = f"superseded by {register.primary.name} in term {register.term}: stopping"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if state.durable.promoting:
            state.why = "another member became the primary during its promotion: stopping"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY:
            _follow(state, register)
        case PgState.STARTING if state.postgres.position is not None:
            # It lets nobody in before WAL of a primary comes.
            _follow(state, register)
        case PgState.STOPPED | PgState.STARTING if _waits_for_an_earlier_primary(state, register):
            state.why = "its PostgreSQL waits for WAL of an earlier primary: restarting it"
            do(state, Stop(immediate=False), preempt=isinstance(state.pg, Start))
        case PgState.STOPPED:
            _start(state, register)
        case PgState.ABSENT:
            _make_anew(state, register, Rejoin.CLONE, "it has no data")
        case PgState.STARTING if state.durable.stage is not Stage.REWOUND:
            state.why = "waiting for its PostgreSQL to finish recovery"
        case PgState.STARTING | PgState.UNKNOWN:
            _unanswered(state, state.settings.primary_start_timeout)


def _waits_for_an_earlier_primary(state: State, register: Register) -> bool:
    """Whether its server, which lets nobody in yet, was told before this term to stream. PostgreSQL
    may open it only once WAL of a primary comes, and its agent cannot redirect it before."""
    starts = isinstance(state.pg, Start) or state.postgres.state is PgState.STARTING
    earlier = starts and 0 < state.server.told_in < register.term
    lately = state.now - state.register_seen_at < STUCK_RESTART
    return earlier and not lately and not state.settings.paused


def disown_if_promoted_by_hand(state: State, register: Register) -> None:
    """Have this member cloned if somebody promoted it by hand. It must not vote with that log: its
    timeline may have the number of another primary's term."""
    postgres, durable = state.postgres, state.durable
    timeline = 0
    if postgres.state is PgState.PRIMARY and postgres.position is not None:
        timeline = postgres.position.timeline
    elif postgres.state is PgState.STOPPED and postgres.was_primary:
        timeline = postgres.disk_timeline
    own = {durable.promoting, durable.promoted}
    own |= {t.term for t in register.terms if t.writer == state.me}
    if timeline and timeline not in own and durable.stage is Stage.NONE:
        state.announce("refused", f"it was promoted by hand to timeline {timeline}")
        state.durable, state.server.vote = replace(durable, stage=Stage.CLONE), None


def _unanswered(state: State, limit: float) -> None:
    since = max(state.postgres.answered_at, state.attentive_since)
    state.why = "waiting for its PostgreSQL to answer"
    if state.now - since > limit and state.pg is None and not state.settings.paused:
        state.why = "its PostgreSQL has not answered for too long: stopping it"
        state.start_failures += 1
        do(state, Stop(immediate=True))


def _source_was_superseded(state: State, register: Register) -> bool:
    """Whether this member was rewound from a primary that another one has replaced since, and has
    not started yet: it would need WAL that only the old primary has."""
    if state.durable.stage is not Stage.REWOUND:
        return False
    if state.postgres.state in (PgState.UNKNOWN, PgState.STANDBY):
        return False
    return register.term != state.durable.rewound


def _watch(state: State, register: Register) -> None:
    """Look for evidence that the primary is gone, and begin an election with those who agree."""
    if state.leaving is not Leaving.NO or state.settings.paused:
        state.suspicion = None
        primary = state.peer(register.primary.name)
        # After a pause, the primary has the full time to start again.
        primary.not_primary_since = max(primary.not_primary_since, state.now)
        return
    if wants_probe(state):
        probe(state, register.primary.name)
    before = state.suspicion
    found = suspicion(state)
    if found is None:
        state.suspicion = None
        return
    if before is None or before.term != found.term:
        state.suspected_at = state.now
        state.announce("suspect", found.why)
    if before is None or (before.term, before.positive) != (found.term, found.positive):
        state.suspicion = found
    holders = pre_vote(state)
    if holders is None:
        return
    turn = rank(state, holders - {register.primary})
    if state.now - state.suspected_at >= TURN * turn:
        write(state, elect(register, found.why))


def primary_serves(state: State, register: Register) -> bool:
    """Whether the register's primary says, and said lately, that it serves in its term."""
    record = state.heard_lately(register.primary.name)
    if record is None or record.incarnation != register.primary or not record.serving:
        return False
    return record.register is not None and record.register.term == register.term


def _follow(state: State, register: Register) -> None:
    end_catching_up(state, register)
    position = state.postgres.position
    if position is None:
        state.why = "looking where its log ends"
        return
    if register.primary.name == state.me.name:
        state.why = EARLIER_LIFE
        return
    needed = rejoin(register, position)
    if needed is not Rejoin.FOLLOW:
        state.why = f"its log went past where term {register.term} began: waiting to rewind"
        if state.settings.paused:
            state.why += ", once the cluster is no longer paused"
        elif state.heard_lately(register.primary.name) is None:
            state.why += f"; {register.primary.name}'s agent is not heard here"
        elif fork_is_final(register) and primary_serves(state, register):
            state.needs_rewind, state.needs_clone = register.term, needed is Rejoin.CLONE
            do(state, Stop(immediate=False))
        return
    if is_outgrown(state):
        state.why = "its parameters are lower than its primary's, so replay has paused: restarting"
        do(state, Stop(immediate=False))
        return
    source, name = upstream(state, register), called(state, register)
    if not _was_told(state, source, register.term, name):
        if is_proven(state, register, source):
            what = "primary" if source == register.primary else "a standby"
            state.why = f"turning to {source.name}, {what} of term {register.term}"
            do(state, Follow(source, register.term, name), preempt=isinstance(state.pg, Checkpoint))
        return
    state.why = f"streaming from {source.name} in term {register.term}"
    if state.settings.nostream:
        state.why = "replaying WAL from the archive, since it is tagged nostream"
    elif not state.postgres.streaming:
        state.why = f"waiting to stream from {source.name}"
    if state.postgres.replay_paused:
        state.why += "; replay paused (parameters lower than the primary's, or by hand)"
    if state.running:
        look_after_slots(state)
    _clone_if_stuck(state, register)


def _was_told(state: State, source: Incarnation, term: int, name: str) -> bool:
    """Whether the server was made to stream from `source` in this term, under this name."""
    server = state.server
    where = (server.upstream, server.upstream_term, server.told_at)
    return where == (source, term, address(state, source)) and server.called == name


def is_outgrown(state: State) -> bool:
    """Whether a restart would let its replay go on."""
    lately = state.now - state.server_started_at < OUTGROWN_RESTART
    return state.postgres.outgrown and not lately


def _clone_if_stuck(state: State, register: Register) -> None:
    """Restart, and later clone, a stuck standby: the primary may not have its WAL any more."""
    postgres = state.postgres
    end = postgres.position.lsn if postgres.position else 0
    lsn = max(postgres.replay_lsn, end)
    # PostgreSQL asks for more only when it has replayed what it has, which may take long.
    moves = state.server.streams or postgres.replay_lsn < end or lsn != state.server.stuck_lsn
    moves = moves or state.settings.nostream
    if moves or state.settings.paused or not primary_serves(state, register):
        state.server.stuck_lsn, state.stuck_since = lsn, state.now
        return
    if postgres.streaming:
        return  # The next look tells whether it streams indeed.
    if avoid_relay(state, register):
        return
    waited = state.now - state.stuck_since
    if waited > STUCK_RESTART and state.server_started_at < state.register_seen_at:
        # Its recovery may wait for a timeline of a promotion that came to nothing.
        state.why = f"{state.why}: restarting its PostgreSQL"
        do(state, Stop(immediate=False))
    elif waited > STUCK_LIMIT and can_be_spared(state, register):
        state.why = f"{state.why}, in vain: copying {register.primary.name}'s data directory"
        if copied(state, register):
            state.durable = replace(state.durable, stage=Stage.CLONE)
            do(state, Stop(immediate=False))


def can_be_spared(state: State, register: Register) -> bool:
    """Whether an election can do without this member's data. Rules that name the member need it,
    unless the primary can change them, for which it and this member must reach the DCS."""
    named = any(state.me == r.writer or state.me in r.members for r in register.rules)
    record = state.heard_lately(register.primary.name)
    changes = state.dcs_ok and record is not None and record.dcs_ok
    return fork_is_final(register) and (changes or not named)


def _start(state: State, register: Register) -> None:
    unknown = state.postgres.disk_timeline == 0 and not state.reinitializing
    if state.pg is not None or unknown:
        state.why = state.why if state.pg else "looking at its data directory (pg_controldata)"
        return
    if register.primary.name == state.me.name:
        state.why = EARLIER_LIFE
        if state.durable.stage is Stage.NONE:
            # The operator can accept a loss only on a member whose PostgreSQL runs.
            do(state, Start(register.term, None, None))
        return
    if state.now - state.register_seen_at < OPENING_PATIENCE and not primary_serves(
        state, register
    ):
        state.why = f"starting PostgreSQL only once {register.primary.name} serves"
        return
    if state.peer(register.primary.name).record is None:
        state.why = f"waiting to learn the address of {register.primary.name}"
        return
    relay, stage = state.durable.relayed.name, state.durable.stage
    reached = max(state.postgres.disk_timeline, state.postgres.newest_history)
    if stage is Stage.NONE and not examine(state, reached):
        state.why = f"looking what it has received from {relay}"
    elif state.reinitializing:
        _make_anew(state, register, Rejoin.CLONE, "the operator asks for it")
    elif state.durable.stage is Stage.REWOUND and state.start_failures < START_ATTEMPTS:
        state.why = f"rewound: starting as a standby of {register.primary.name}"
        _start_as_standby(state, register)
    elif state.durable.stage is not Stage.NONE:
        _make_anew(state, register, Rejoin.CLONE, "its data directory cannot be used")
    elif state.needs_rewind == register.term and state.needs_clone:
        why = "its log may be the only copy of commits whose loss the operator accepted"
        _make_anew(state, register, Rejoin.CLONE, why)
    elif state.needs_rewind == register.term:
        how = Rejoin.REWIND if state.settings.use_pg_rewind else Rejoin.CLONE
        _make_anew(state, register, how, "its log has diverged")
    elif state.start_failures >= START_ATTEMPTS and not state.clone_unproven:
        _make_anew(state, register, Rejoin.CLONE, "its data directory does not start")
    elif state.postgres.disk_timeline == register.term:
        state.why = f"starting as a standby of {register.primary.name}"
        _start_as_standby(state, register)
    else:
        state.why = "starting without an upstream, to see where its log ends"
        do(state, Start(register.term, None, None))


def _start_as_standby(state: State, register: Register) -> None:
    name = called(state, register)
    do(state, Start(register.term, None, register.primary, called=name))


def _make_anew(state: State, register: Register, how: Rejoin, because: str) -> None:
    """Rewind or clone, once nothing that an older rule counts on can be lost by it."""
    name = register.primary.name
    state.why = f"{because}: waiting for {name} to serve in term {register.term} to {how.value}"
    if state.leaving is not Leaving.NO or state.pg is not None:
        return
    if not can_be_spared(state, register) or not primary_serves(state, register):
        return
    source, term = register.primary, register.term
    before = state.durable
    keeps = before.stage is Stage.NONE and state.postgres.state is not PgState.ABSENT
    if how is Rejoin.CLONE and keeps and not copied(state, register):
        state.why = f"{because}: copying {name}'s data directory"
        return
    stage = Stage.REWIND if how is Rejoin.REWIND else Stage.CLONE
    state.durable = remake(before, stage)
    rewinds = how is Rejoin.REWIND
    lost_from = _lost_from(state, register)
    of = copy_source(state, register)
    clone = Clone(source, term, of, state.copies_leader)
    effect = Rewind(source, term, lost_from) if rewinds else clone
    name = name if rewinds else of.name
    if not do(state, effect):
        state.durable = before
        return
    state.reinitializing = False
    state.why = f"{because}: {how.value} from {name}"
    state.announce("rejoin", state.why, how=how.value)


def _lost_from(state: State, register: Register) -> int:
    """From where on this member's log may be the only one with some acknowledged commits."""
    left = fork(register, state.postgres.disk_timeline)
    return left.start if left is not None and left.lossy else 0


def seal_and_vote(state: State, register: Register) -> None:
    """Take no more WAL of earlier terms and say where one's log ends."""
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
            state.why = "an election has begun: stopping, to vote from what is on disk"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if state.durable.stage is Stage.CLONE:
            state.why = "its data directory has to be cloned: stopping"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if state.server.reached and not examine(state, state.server.reached):
            state.why = f"looking what it has received from {state.durable.relayed.name}"
        case PgState.STANDBY if state.durable.promoting:
            state.why = "an election has begun: stopping, since a promotion cannot be recalled"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if is_outgrown(state):
            state.why = "an election has begun: restarting, so that its replay can go on"
            do(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY:
            state.why = f"sealing for the election of round {register.round}"
            do(state, Seal(register.round), preempt=not isinstance(state.pg, Stop | Start))
        case PgState.STOPPED if from_disk:
            state.why = "an election has begun: looking on its disk where its log ends"
            do(state, ReadLog(register.round))
        case PgState.STOPPED if state.durable.stage is Stage.NONE:
            state.why = "starting sealed, to vote"
            if state.postgres.disk_timeline:
                do(state, Start(register.term, None, None))
        case PgState.UNKNOWN:
            _unanswered(state, VOTE_PATIENCE)
        case PgState.STARTING:
            state.why = "waiting for its PostgreSQL to finish recovery, to vote"
        case _:
            state.why = "it has no usable data to vote with"


def try_appoint(state: State, register: Register) -> None:
    """Name the new primary once the votes suffice: the winner at once, the others in turn."""
    cast = prefer_slots(state, register, present(state, register, votes(state, register)))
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
            state.why = f"the votes of {have} do not suffice yet for round {register.round}"
            if {m.name for m in register.named} <= {m.name for m in cast}:
                state.why += (
                    ": all are back, but with less than they had; bring back what they lack, or "
                    "look what `pgregent failover --accept-loss` would cost"
                )
        return
    if winner == state.me:
        turn = WORD_PATIENCE if _may_be_short(state, register, cast) else 0.0
    else:
        turn = TURN * (2 + rank(state, frozenset(cast)))
    if any(record.incarnation not in cast for record in reserves(state, register)):
        turn += RESERVE_PATIENCE
    if state.now - state.register_seen_at >= turn:
        why = f"{register.why}; {winner.name} has everything that was acknowledged"
        if counted != register:
            behind = lacks(state, register, cast)
            why = f"{register.why}; {winner.name} lacks {behind} bytes of WAL, as far as is known"
        write(state, appoint(state, register, winner, cast, why))


def _may_be_short(state: State, register: Register, cast: Mapping[Incarnation, Vote]) -> bool:
    """Whether another member may know that this member's log was longer before: this agent has just
    started, and has neither heard that member nor seen its vote."""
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
    state.why = f"only {source.name} has all commits, and may not be primary: {vote.reason}"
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
        state.why += f"; taking the missing WAL from the disk of {source.name}"
        do(state, CompleteLog(register.round, source, vote.position.lsn))


def end_catching_up(state: State, register: Register) -> None:
    """The election is over: what this member still streams from another voter is of no use, and it
    has to know where its log ends before it follows anybody or is promoted."""
    if state.postgres.state is PgState.STARTING:
        # It lets nobody in, so it can neither have been a voter nor be sealed.
        state.server.catches_up = False
    if state.server.catches_up:
        takes_wal = isinstance(state.pg, CatchUp | CompleteLog)
        do(state, Seal(register.round), preempt=takes_wal)
