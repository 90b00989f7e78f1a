"""What a standby does: follow its upstream, and rewind or clone when it cannot.

Standby clusters use the same code (`run_standby`). core/upstream.py and core/cascading.py choose
the upstream.
"""

from dataclasses import replace

from pgregent.core.backoff import Backoff, next_attempt_at
from pgregent.core.cascading import (
    application_name,
    avoid_stuck_cascade,
    choose_upstream,
    ensure_timeline_verified,
    verify_timeline,
)
from pgregent.core.clone import awaits_donor, clone_donor, ensure_clone
from pgregent.core.damaged_wal import give_up_damaged_wal, repair_wal
from pgregent.core.divergence import diverged_at
from pgregent.core.effects import Checkpoint, Clone, Follow, Rewind, Start, Stop
from pgregent.core.failover.detection import watch_primary
from pgregent.core.failover.voting import (
    end_catching_up,
    is_silent,
    needs_parameter_restart,
    seal_and_vote,
    stop_if_silent,
    try_elect_winner,
)
from pgregent.core.rejoin import Rejoin, fork_from, fork_is_final, rejoin
from pgregent.core.requests import address, new_incarnation, request, restart_if_sessions_fail
from pgregent.core.slots import maintain_slots
from pgregent.core.state import State
from pgregent.core.state.rejoining import CannotFollow
from pgregent.core.state.roles import Standby
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import NEEDS_CLONE, PgState
from pgregent.core.types.register import Incarnation, Register
from pgregent.core.upstream import (
    NO_UPSTREAM,
    REMOTE,
    clone_upstream,
    has_upstream,
    why_upstream_unavailable,
)

NEW_PRIMARY_WAIT = 2.0
"""Seconds that a stopped member waits for a new primary to open: if they share a machine or its
disk, recovery here would slow the primary down."""
RECONNECT_TIME = 0.3
"""Seconds for which a former primary then still waits, while the clients reconnect."""
START_ATTEMPTS = 5
"""Failed starts after which a data directory is set aside, and replaced by a clone."""
STUCK_RESTART = 5.0
STUCK_LIMIT = 60.0
"""Seconds without streaming or progress after which a standby is restarted (once per term), and
after which it is recloned."""
RECLONING = Backoff(STUCK_LIMIT, 3600.0)
"""That limit grows with each clone after which the standby is stuck again."""
REPAIR_LIMIT = 20.0
"""Seconds for which a standby tries to repair damaged WAL while a primary serves."""
ONLY_COPY = "local WAL may be the only copy of commits whose loss the operator accepted"
LACKS_WAL = "the upstream has removed WAL that this standby needs"
DAMAGED_WAL = "local WAL is damaged, and could not be repaired"
LOST_STATE = (
    "this member was the primary, but has lost its state directory or WAL: restore them, or "
    "start a synchronous standby"
)


def plan_standby(state: State, role: Standby, register: Register) -> None:
    """Follow the primary of the newest register, or take part in its election."""
    state.rejoining.diverged_at = 0
    if _source_was_superseded(state, register):
        state.why = "the primary changed during pg_rewind; this member will be recloned"
        state.durable = replace(state.durable, stage=Stage.CLONE)
        request(state, Stop(immediate=True), preempt=True)
        return
    reclone_if_promoted_manually(state, register)
    if _stop_for_clone(state):
        return
    if register.electing:
        seal_and_vote(state, register)
        try_elect_winner(state, register)
        return
    state.server.vote = None
    watch_primary(state, role, register)
    run_standby(state, role, register)


def run_standby(state: State, role: Standby, register: Register) -> None:
    """Keep the server running as a standby of its upstream; rewind or clone it where needed."""
    stop_if_stranded = _stop_if_diverged if register.follows else _stop_if_wal_is_gone
    if _stop_for_clone(state) or stop_if_stranded(state, register):
        return
    match state.postgres.state:
        case PgState.PRIMARY:
            state.why = (
                f"{register.primary.name} is the primary of term {register.term}; stopping this "
                "old primary"
            )
            if register.follows:
                state.why = "a standby cluster has no primary"
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if state.durable.promoting:
            state.why = "another member became primary during this promotion; stopping PostgreSQL"
            request(state, Stop(immediate=True), preempt=True)
        case PgState.STANDBY if restart_if_sessions_fail(state):
            pass
        case PgState.STANDBY:
            _follow(state, role, register)
        case PgState.STARTING if state.postgres.position is not None:
            # It accepts no connections before WAL of a primary comes.
            _follow(state, role, register)
        case PgState.STOPPED | PgState.STARTING if _waits_for_former_upstream(
            state, role, register
        ):
            state.why = "PostgreSQL is waiting for WAL from a former primary; restarting it"
            if register.follows:
                state.why = "PostgreSQL is waiting for WAL from a former leader; restarting it"
            request(state, Stop(immediate=False), preempt=isinstance(state.pg, Start))
        case PgState.STOPPED:
            _start(state, role, register)
        case PgState.ABSENT if _try_restore_backup(state, register):
            pass
        case PgState.ABSENT:
            _rewind_or_clone(state, register, Rejoin.CLONE, "the data directory is empty")
        case PgState.STARTING if register.follows or state.durable.stage is not Stage.REWOUND:
            state.why = "waiting for PostgreSQL to finish recovery"
        case PgState.STARTING | PgState.UNKNOWN:
            stop_if_silent(state, state.settings.primary_start_timeout)


def _stop_for_clone(state: State) -> bool:
    if state.durable.stage is not Stage.CLONE or state.postgres.state is not PgState.STANDBY:
        return False
    state.why = "the data directory must be recloned; stopping PostgreSQL"
    request(state, Stop(immediate=False), preempt=True)
    return True


def _stop_if_diverged(state: State, register: Register) -> bool:
    """Stop a standby cluster's server that cannot follow the upstream cluster, once it can be
    rewound or a clone is complete. Until then it serves, and can be promoted."""
    postgres, stage = state.postgres, state.durable.stage
    starts = postgres.state is PgState.STARTING
    if not (starts or postgres.state is PgState.STANDBY):
        return False
    never_opens = starts and is_silent(state, state.settings.primary_start_timeout)
    lsn = NEEDS_CLONE if never_opens and stage is Stage.REWOUND else diverged_at(postgres)
    if not lsn and state.server.streaming_steadily and not state.operations.reinit:
        state.rejoining.clone_ready = None  # It streams again, so its clone would become outdated.
    if not lsn or state.settings.paused or why_upstream_unavailable(state, register):
        return False
    if _leader_has_diverged_too(state, register, lsn):
        return False
    how, because = _rejoin_method(state, lsn)
    if how is Rejoin.CLONE and stage is Stage.NONE and not ensure_clone(state, register):
        return False
    state.rejoining.diverged_at, state.why = lsn, f"{because}; stopping PostgreSQL"
    request(state, Stop(immediate=False), preempt=isinstance(state.pg, Start))
    return True


def _stop_if_wal_is_gone(state: State, register: Register) -> bool:
    """Stop a starting server that waits for WAL which neither its upstream nor the archive has, so
    that it is cloned."""
    starts = state.postgres.state is PgState.STARTING
    if not starts or diverged_at(state.postgres) != NEEDS_CLONE or state.settings.paused:
        return False
    if not (primary_serves(state, register) and can_be_spared(state, register)):
        return False
    state.why = f"{LACKS_WAL}; stopping PostgreSQL"
    state.rejoining.cannot_follow = CannotFollow(register.term, LACKS_WAL)
    request(state, Stop(immediate=False), preempt=isinstance(state.pg, Start))
    return True


def _leader_has_diverged_too(state: State, register: Register, lsn: int) -> bool:
    """The leader is rewound first. Else this member would get the history files of the abandoned
    timelines from it again, and might need WAL that the leader lacks after its own rewind."""
    record, own = state.recent_record(register.primary.name), state.postgres.position
    if state.is_standby_leader or lsn == NEEDS_CLONE:
        return False
    if own is None or record is None or record.position is None:
        return True
    # The upstream cluster continues neither this member's timeline nor this site's last one.
    ended = record.position.timeline in (own.timeline, register.last_term)
    return ended and record.position.lsn > lsn


def _rejoin_method(state: State, lsn: int) -> tuple[Rejoin, str]:
    """What a standby cluster's member needs that cannot follow (see `diverged_at`), and why."""
    if lsn == NEEDS_CLONE:
        return Rejoin.CLONE, LACKS_WAL
    how = Rejoin.REWIND if state.settings.use_pg_rewind else Rejoin.CLONE
    return how, "local WAL has diverged from the upstream cluster"


def _waits_for_former_upstream(state: State, role: Standby, register: Register) -> bool:
    """Whether the server, which does not accept connections yet, was configured for an earlier term
    or leader. It may accept connections only once more WAL comes, and until then its agent cannot
    redirect it."""
    starts = isinstance(state.pg, Start) or state.postgres.state is PgState.STARTING
    earlier = starts and 0 < state.server.requested_term < register.term
    lately = state.now - state.dcs.register_seen_at < STUCK_RESTART
    if register.follows:
        upstream = choose_upstream(state, role, register)
        good = (("", 0), address(state, upstream), address(state, register.primary))
        earlier = starts and has_upstream(state) and state.server.upstream_address not in good
        lately = state.now - state.dcs.seq_seen_at < STUCK_RESTART
    return earlier and not lately and not state.settings.paused


def reclone_if_promoted_manually(state: State, register: Register) -> None:
    """Have this member cloned if somebody promoted it manually. It must not vote with that WAL: its
    timeline may have the number of another primary's term."""
    postgres, durable = state.postgres, state.durable
    timeline = 0
    if postgres.state is PgState.PRIMARY and postgres.position is not None:
        timeline = postgres.position.timeline
    elif postgres.state is PgState.STOPPED and postgres.was_primary:
        timeline = 0 if state.is_as_upgraded else postgres.disk_timeline
    own = {durable.promoting, durable.promoted}
    own |= {t.term for t in register.terms if t.writer == state.me}
    if timeline and timeline not in own and durable.stage is Stage.NONE:
        why = f"this member was promoted manually to timeline {timeline}, and will be recloned"
        state.announce("refused", why)
        state.durable, state.server.vote = replace(durable, stage=Stage.CLONE), None


def _source_was_superseded(state: State, register: Register) -> bool:
    """Whether this member was rewound from a primary that another one has replaced since, and has
    not started yet: it would need WAL that only the old primary has."""
    if state.durable.stage is not Stage.REWOUND:
        return False
    if state.postgres.state in (PgState.UNKNOWN, PgState.STANDBY):
        return False
    return register.term != state.durable.rewound


def primary_serves(state: State, register: Register) -> bool:
    """Whether the register's primary says, and said recently, that it serves in its term."""
    record = state.recent_record(register.primary.name)
    if record is None or record.incarnation != register.primary or not record.serving:
        return False
    return record.register is not None and record.register.term == register.term


def _follow(state: State, role: Standby, register: Register) -> None:
    end_catching_up(state, register)
    if state.postgres.damaged_wal:
        _repair_or_clone(state, register)
        return
    if not register.follows and not _may_follow_primary(state, register):
        return
    if needs_parameter_restart(state):
        state.why = (
            "WAL replay has paused because parameters are lower than the primary's; restarting "
            "PostgreSQL"
        )
        request(state, Stop(immediate=False))
        return
    if not has_upstream(state):
        state.why = NO_UPSTREAM
        return
    source, name = choose_upstream(state, role, register), application_name(state, register)
    if not _is_configured_for(state, source, register.term, name):
        if ensure_timeline_verified(state, register, source):
            what = "primary" if source == register.primary else "cascading upstream"
            state.why = f"connecting to {what} {source.name} (term {register.term})"
            if register.follows:
                state.why = f"connecting to {source.name}"
            effect = Follow(source, register.term, name)
            request(state, effect, preempt=isinstance(state.pg, Checkpoint))
        return
    state.why = f"streaming from {source.name}"
    if not register.follows:
        state.why = f"streaming from {source.name} in term {register.term}"
    if state.settings.nostream:
        state.why = "replaying WAL from the archive (tagged nostream)"
    elif not state.postgres.streaming:
        error = state.postgres.upstream_error
        state.why = f"waiting to stream from {source.name}" + (f": {error}" if error else "")
    if state.postgres.replay_paused:
        state.why += (
            "; replay paused (manually, or because parameters are lower than the primary's)"
        )
    if state.running:
        maintain_slots(state, role)
    if not register.follows:
        _clone_if_stuck(state, role, register)
    elif state.rejoining.clone_in_progress is not None:
        state.why += f"; taking a base backup of {state.rejoining.clone_in_progress.source.name}"


def _repair_or_clone(state: State, register: Register) -> None:
    """Repair damaged WAL. If that fails, restart, so that the standby streams or restores that WAL
    again. If it is still damaged then, clone."""
    failed = repair_wal(state, register) > REPAIR_LIMIT
    spared = primary_serves(state, register) and can_be_spared(state, register)
    if not failed or not (spared or register.follows):
        return
    if state.rejoining.restarted_for_damage_at != state.postgres.replay_lsn:
        give_up_damaged_wal(state)
    elif not register.follows:
        state.why = f"{DAMAGED_WAL}; taking a base backup of {register.primary.name}"
        if ensure_clone(state, register):
            state.rejoining.cannot_follow = CannotFollow(register.term, DAMAGED_WAL)
            request(state, Stop(immediate=False), preempt=not isinstance(state.pg, Stop))


def _may_follow_primary(state: State, register: Register) -> bool:
    """Whether local WAL is known to be a prefix of the primary's. Stops the server if it has to be
    rewound."""
    position = state.postgres.position
    if position is None:
        state.why = "finding the end of WAL"
        return False
    if register.primary.name == state.me.name:
        state.why = LOST_STATE
        return False
    if state.peer(register.primary.name).record is None:
        state.why = f"waiting to learn the address of the primary {register.primary.name}"
        return False
    needed = rejoin(register, position)
    is_early = _history_may_be_wrong(state, register) or _wal_may_be_damaged(state, register)
    if needed is Rejoin.FOLLOW and is_early:
        state.why = f"waiting for the promotion of {register.primary.name}"
        return False
    if needed is Rejoin.FOLLOW:
        return True
    state.why = f"local WAL has diverged from term {register.term}: waiting to run pg_rewind"
    if state.settings.paused:
        state.why += ", once the cluster is resumed"
    elif state.recent_record(register.primary.name) is None:
        state.why += f"; the agent of {register.primary.name} is unreachable"
    elif fork_is_final(register) and primary_serves(state, register):
        because = ONLY_COPY if needed is Rejoin.CLONE else ""
        state.rejoining.cannot_follow = CannotFollow(register.term, because)
        request(state, Stop(immediate=False))
    return False


def _history_may_be_wrong(state: State, register: Register) -> bool:
    """Whether the new primary may have yet to correct its history file, since it skips a timeline.
    A walreceiver fetches that file at once, even without a slot, and never again."""
    record = state.peer(register.primary.name).record
    end = record.position if record is not None else None
    promoted = fork_is_final(register) or (end is not None and end.timeline == register.term)
    return not promoted and fork_from(register, register.term - 1) is None


def _wal_may_be_damaged(state: State, register: Register) -> bool:
    """Whether this standby could stream WAL that the elected member has yet to replay. It would
    overwrite its own intact copy of that segment. Usually it has no slot there until then."""
    name, settings = register.primary.name, state.settings
    record = state.peer(name).record
    if record is None or record.state is not PgState.STANDBY or record.position is None:
        return False
    can_stream = not settings.use_slots or settings.replicate_from == name
    return can_stream and record.replay_lsn < record.position.lsn


def _is_configured_for(state: State, source: Incarnation, term: int, name: str) -> bool:
    """Whether the server was configured to stream from `source` in this term, under this name."""
    server = state.server
    where = (server.upstream, server.upstream_term, server.upstream_address)
    return where == (source, term, address(state, source)) and server.application_name == name


def _clone_if_stuck(state: State, role: Standby, register: Register) -> None:
    """Restart, and later clone, a stuck standby: the primary may not have its WAL any more."""
    postgres = state.postgres
    end = postgres.position.lsn if postgres.position else 0
    lsn = max(postgres.replay_lsn, end)
    # PostgreSQL asks for more only when it has replayed what it has, which may take long. A clone
    # would not end a delay, a pause or a conflict, and damaged WAL is handled before this.
    replays = postgres.replay_lsn < end or lsn != state.server.stuck_lsn
    if state.server.streaming_steadily:
        state.rejoining.stuck_clones = 0
    moves = replays or state.server.streaming_steadily or state.settings.nostream
    if moves or state.settings.paused or not primary_serves(state, register):
        state.server.stuck_lsn, state.server.stuck_since = lsn, state.now
        return
    if postgres.streaming:
        return  # The next observation shows whether it streams indeed.
    if avoid_stuck_cascade(state, role, register):
        return
    if postgres.upstream_error:
        state.server.stuck_since = state.now  # Neither a restart nor a clone would let it log in.
    waited, limit = (
        state.now - state.server.stuck_since,
        RECLONING.pause(state.rejoining.stuck_clones + 1),
    )
    if waited > STUCK_RESTART and state.process.started_at < state.dcs.register_seen_at:
        # Its recovery may wait for a timeline of a promotion that came to nothing.
        state.why = f"{state.why}; restarting PostgreSQL"
        request(state, Stop(immediate=False))
    elif waited > limit and can_be_spared(state, register):
        state.why = f"no WAL from {register.primary.name} for {limit:.0f} s; recloning"
        if ensure_clone(state, register):
            state.rejoining.cannot_follow = CannotFollow(register.term, LACKS_WAL)
            if request(state, Stop(immediate=False)):
                state.rejoining.stuck_clones += 1
    elif state.rejoining.stuck_clones and STUCK_RESTART < waited <= limit:
        state.why += "; the last clone did not help" + next_attempt_at(state.epoch + limit - waited)


def can_be_spared(state: State, register: Register) -> bool:
    """Whether an election can do without this member's data. Sync sets that name the member need
    it, unless the primary can change them, for which both must reach the DCS."""
    named = any(state.me == r.writer or state.me in r.members for r in register.rules)
    record = state.recent_record(register.primary.name)
    changes = state.dcs.ok and record is not None and record.dcs_ok
    return fork_is_final(register) and (changes or not named)


def _start(state: State, role: Standby, register: Register) -> None:
    replaced = state.operations.reinit or state.durable.stage is Stage.CLONE
    unknown = state.postgres.disk_timeline == 0 and not replaced
    if state.pg is not None or unknown:
        state.why = state.why if state.pg else "checking the data directory (pg_controldata)"
        return
    if not register.follows and _wait_for_primary(state, register):
        return
    cascade, stage = state.durable.relayed.name, state.durable.stage
    reached = max(state.postgres.disk_timeline, state.postgres.newest_history)
    if (
        state.rejoining.diverged_at
        and stage is Stage.NONE
        and why_upstream_unavailable(state, register)
    ):
        state.rejoining.diverged_at = (
            0  # It serves with the data that it has, and can lead or be promoted.
        )
    if stage is Stage.NONE and state.recent_record_or_dcs(register.primary.name) is None:
        # The same without a primary: the operator may accept a loss here.
        state.rejoining.cannot_follow = None
    if stage is Stage.NONE and not verify_timeline(state, reached):
        state.why = f"checking the timeline received from the cascading upstream {cascade}"
    elif (needed := _new_data_needed(state, register)) is not None:
        _rewind_or_clone(state, register, *needed)
    elif not has_upstream(state):
        state.why = NO_UPSTREAM
        request(state, Start(register.term, None, None))
    elif (
        register.follows or stage is Stage.REWOUND or state.postgres.disk_timeline == register.term
    ):
        source = choose_upstream(state, role, register) if register.follows else register.primary
        state.why = f"starting as a standby of {source.name}"
        if stage is Stage.REWOUND:
            state.why = f"pg_rewind has finished: starting as a standby of {source.name}"
        name = application_name(state, register)
        request(state, Start(register.term, None, source, application_name=name))
    else:
        state.why = "starting PostgreSQL without an upstream, to find the end of WAL"
        request(state, Start(register.term, None, None))


def _wait_for_primary(state: State, register: Register) -> bool:
    """Whether the stopped server cannot be made a standby of the primary yet. If that may last, it
    is started without an upstream: the operator can accept a loss only where PostgreSQL runs."""
    name = register.primary.name
    opens = state.now - state.dcs.register_seen_at < NEW_PRIMARY_WAIT
    # After an upgrade, the primary opens only once a standby has started.
    opens = opens and not state.is_as_upgraded
    # The register's last change is the one that lets the new primary open.
    reconnect = state.postgres.was_primary and state.now - state.dcs.seq_seen_at < RECONNECT_TIME
    if name == state.me.name:
        state.why = LOST_STATE
        if state.durable.stage is Stage.NONE:
            request(state, Start(register.term, None, None))
    elif opens and (reconnect or not primary_serves(state, register)):
        state.why = f"delaying the start of PostgreSQL until the new primary {name} accepts writes"
    elif state.peer(name).record is None:
        state.why = f"waiting to learn the address of the primary {name}"
        if state.durable.stage is Stage.NONE and state.now - state.started_at >= NEW_PRIMARY_WAIT:
            request(state, Start(register.term, None, None))
    else:
        return False
    return True


def _new_data_needed(state: State, register: Register) -> tuple[Rejoin, str] | None:
    """Whether the stopped server has to be rewound or cloned, and why; None: it can be started."""
    stage, fails = state.durable.stage, state.process.start_failures >= START_ATTEMPTS
    found = state.rejoining.cannot_follow
    diverged = found if found is not None and found.term == register.term else None
    if state.operations.reinit:
        return Rejoin.CLONE, "reinitialization was requested"
    if stage in (Stage.CLONE, Stage.REWIND) or (stage is Stage.REWOUND and fails):
        return Rejoin.CLONE, "the data directory is unusable"
    if state.rejoining.diverged_at:
        return _rejoin_method(state, state.rejoining.diverged_at)
    if diverged and diverged.clone_because:
        return Rejoin.CLONE, diverged.clone_because
    if stage is Stage.REWOUND:
        return None
    if diverged:
        how = Rejoin.REWIND if state.settings.use_pg_rewind else Rejoin.CLONE
        return how, "local WAL has diverged from the primary"
    if fails and not state.rejoining.clone_unproven:
        return Rejoin.CLONE, "PostgreSQL repeatedly fails to start"
    return None


def _try_restore_backup(state: State, register: Register) -> bool:
    """Restore a backup if the primary has been away for a while; returns whether that has begun.
    With a primary, a backup is also compared with its history, and gets all WAL."""
    if not state.settings.can_restore_without_primary or register.follows or not register.system_id:
        return False
    name = register.primary.name
    waited = state.now - max(
        state.started_at, state.dcs.register_seen_at, state.peer(name).heard_at
    )
    away = state.recent_record_or_dcs(name) is None and not state.dcs.lost
    if not away or waited < state.settings.startup_grace or not can_be_spared(state, register):
        return False
    effect = Clone(register.primary, register.term, backup_of=register.system_id)
    if state.operations.leaving is None and request(state, effect):
        # The stage stays: if this fails, the operator may put a data directory there manually.
        state.durable, state.rejoining.clone_failure = (
            new_incarnation(state.durable, state.durable.stage),
            "",
        )
        state.why = "the data directory is empty, and there is no primary: restoring a backup"
        state.announce("rejoin", state.why, how=Rejoin.CLONE.value)
    return state.pg == effect


def _rewind_or_clone(state: State, register: Register, how: Rejoin, because: str) -> None:
    """Rewind or clone, once that cannot destroy WAL that an older sync set relies on."""
    if isinstance(state.pg, Clone):
        return
    source, term = clone_upstream(state, register), register.term
    if register.follows:
        away = why_upstream_unavailable(state, register)
        state.why, ready = away or because, not away
    else:
        state.why = f"{because}; will {how.value} once {source.name} accepts writes in term {term}"
        ready = can_be_spared(state, register) and primary_serves(state, register)
        ready = ready and not (how is Rejoin.CLONE and awaits_donor(state))
    if not ready or state.operations.leaving is not None or state.pg is not None:
        return
    before = state.durable
    keeps = before.stage is Stage.NONE and state.postgres.state is not PgState.ABSENT
    if how is Rejoin.CLONE and keeps and not ensure_clone(state, register):
        state.why = f"{because}; taking a base backup of {source.name}"
        return
    if how is Rejoin.REWIND:
        effect = _rewind(state, register)
        stage, donor = Stage.REWIND, effect.source
    else:
        stage, donor = Stage.CLONE, clone_donor(state, register)
        effect = Clone(source, term, donor, state.reinit_from_leader)
    state.durable = new_incarnation(before, stage)
    if how is Rejoin.CLONE and keeps:
        # One rename replaces a usable directory by a complete clone. Whichever of the two
        # is there after a failure can be started, and may be all that is left of the cluster.
        state.durable = replace(state.durable, stage=Stage.NONE, promoted=before.promoted)
    if not request(state, effect):
        state.durable, state.why = before, because
        return
    state.operations.reinit, state.rejoining.diverged_at, state.rejoining.clone_failure = (
        None,
        0,
        "",
    )
    action = "rewinding" if how is Rejoin.REWIND else "cloning"
    state.why = f"{because}; {action} from {donor.name}"
    state.announce("rejoin", state.why, how=how.value)


def _rewind(state: State, register: Register) -> Rewind:
    """The rewind, which needs a primary as its source. It keeps the WAL that may be the only copy
    of acknowledged commits, and WAL that this member has reported in its vote."""
    if register.follows:
        return Rewind(REMOTE, 0, state.rejoining.diverged_at)
    left = fork_from(register, state.postgres.disk_timeline)
    lost_from = left.start if left is not None and left.lossy else 0
    voted = state.rejoining.voted_end
    if voted and (fork := fork_from(register, voted.timeline)) and voted.lsn > fork.start:
        lost_from = lost_from or fork.start
    return Rewind(register.primary, register.term, lost_from)
