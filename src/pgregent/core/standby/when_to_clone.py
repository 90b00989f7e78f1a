"""Decides that a standby has to be cloned or rewound.

While the server runs, the functions here record the cause and stop it. Once it is stopped,
`new_data_needed` gives the verdict, and replacing_data.py carries it out. Other modules ask for a
clone by setting `Durable.stage` to CLONE: after a failed rewind, a timeline that no primary wrote
(cascading.py), a lost race to create the cluster, or a missed upgrade. `pgregent reinit` is in
operations/reinitialize.py.

Changes: durable, rejoining, server.
"""

from dataclasses import replace

from pgregent.core.backoff import next_attempt_at
from pgregent.core.effects import Start, Stop
from pgregent.core.failover.voting import is_silent
from pgregent.core.primary.in_place_restore import manual_timeline
from pgregent.core.replication.cascading import avoid_stuck_cascade
from pgregent.core.replication.upstream import primary_serves, why_upstream_unavailable
from pgregent.core.requests import request
from pgregent.core.standby.base_backup import ensure_clone
from pgregent.core.standby.replacing_data import can_be_spared
from pgregent.core.standby.rewinding import rewind_or_clone, survives_new_primary
from pgregent.core.state import State
from pgregent.core.state.rejoining import CannotFollow
from pgregent.core.state.roles import Standby
from pgregent.core.timing import RECLONING, RECOVERY_LIMIT, STEP_TIMEOUT
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import NEEDS_CLONE, PgState, StorageCondition
from pgregent.core.types.register import Register
from pgregent.core.wal.damaged_wal import give_up_damaged_wal, repair_wal
from pgregent.core.wal.divergence import diverged_at
from pgregent.core.wal.timelines import Rejoin, is_takeover_complete

START_ATTEMPTS = 5
"""The number of failed starts after which a standby's data directory is set aside, and replaced by
a new base backup."""
ONLY_COPY = "local WAL may be the only copy of commits that a failover gave up"
LACKS_WAL = "the upstream has removed WAL that this standby needs"
DAMAGED_WAL = "local WAL is damaged, and could not be repaired"


def stop_for_clone(state: State) -> bool:
    if state.durable.stage is not Stage.CLONE or state.postgres.state is not PgState.STANDBY:
        return False
    state.explain("cloning", "the data directory must be recloned; stopping PostgreSQL")
    request(state, Stop(immediate=False), preempt=True)
    return True


def awaits_disk(state: State) -> bool:
    """Whether this stopped standby waits for a missing disk. A mount costs less than a clone, so
    only `pgregent reinit` gives the disk up."""
    storage = state.postgres.storage
    is_missing = storage is not None and storage.condition is StorageCondition.MISSING
    return is_missing and state.stopped and not state.operations.reinit


def stop_if_doubtful(state: State, register: Register) -> bool:
    """Stop a standby whose data may lack changes, once it can be cloned; returns whether it is
    being stopped."""
    if state.postgres.state is not PgState.STANDBY or not (why := _why_unsound(state, register)):
        return False
    state.explain("cloning", f"{why}; stopping PostgreSQL")
    request(state, Stop(immediate=False))
    return True


def _why_unsound(state: State, register: Register) -> str:
    """Why this standby has to be cloned after it has run without a disk; empty if it need not be,
    or not yet."""
    storage = state.postgres.storage
    if storage is None:
        return ""
    if register.is_standby_cluster:
        has_source = why_upstream_unavailable(state, register) is None
    else:
        has_source = primary_serves(state, register) and can_be_spared(state, register)
    is_due = has_source and not state.settings.paused
    return storage.text if is_due or not storage.allows_start else ""


def stop_if_diverged(state: State, register: Register) -> bool:
    """In a standby cluster, stop a server that can no longer replicate from the upstream cluster;
    returns whether it is being stopped. The server keeps running, and can be promoted, until a
    rewind is possible or a new base backup is complete."""
    postgres = state.postgres
    stage = state.durable.stage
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
    state.rejoining.diverged_at = lsn
    state.explain("diverged", f"{because}; stopping PostgreSQL")
    request(state, Stop(immediate=False), preempt=isinstance(state.running_effect, Start))
    return True


def stop_if_wal_is_gone(state: State, register: Register) -> bool:
    """Stop a starting standby that waits for WAL which neither its upstream nor the archive has, so
    that it is cloned; returns whether it is being stopped. This needs a serving primary, a cluster
    that is not paused, and that no election could need this standby's data."""
    starts = state.postgres.state is PgState.STARTING
    if not starts or diverged_at(state.postgres) != NEEDS_CLONE or state.settings.paused:
        return False
    if not (primary_serves(state, register) and can_be_spared(state, register)):
        return False
    state.explain("cloning", f"{LACKS_WAL}; stopping PostgreSQL")
    state.rejoining.cannot_follow = CannotFollow(register.term, LACKS_WAL)
    request(state, Stop(immediate=False), preempt=isinstance(state.running_effect, Start))
    return True


def _leader_has_diverged_too(state: State, register: Register, lsn: int) -> bool:
    """Whether the standby cluster's leader may also have diverged from the upstream cluster at
    `lsn`. This member's rewind then waits for the leader's. Otherwise it would fetch the abandoned
    timelines' history files from the leader again, and might need WAL that the leader lacks."""
    record = state.recent_record(register.primary.name)
    own = state.postgres.position
    if state.is_standby_leader or lsn == NEEDS_CLONE:
        return False
    if own is None or record is None or record.position is None:
        return True
    # The upstream cluster continues neither this member's timeline nor this cluster's last one.
    ended = record.position.timeline in (own.timeline, register.last_term)
    return ended and record.position.lsn > lsn


def _rejoin_method(state: State, lsn: int) -> tuple[Rejoin, str]:
    """Whether to rewind or to clone a standby cluster's member that can no longer replicate, and
    the reason. `lsn` is where its WAL diverged, or NEEDS_CLONE if a rewind cannot help."""
    if lsn == NEEDS_CLONE:
        return Rejoin.CLONE, LACKS_WAL
    return rewind_or_clone(state, "local WAL has diverged from the upstream cluster")


def reclone_if_promoted_manually(state: State, register: Register) -> None:
    """Mark this member to be cloned if somebody promoted it manually. It must not vote until then:
    its new timeline may have the same number as a real primary's, but different WAL."""
    durable = state.durable
    timeline = manual_timeline(state, register)
    if timeline and durable.stage is Stage.NONE:
        why = f"this member was promoted manually to timeline {timeline}, and will be recloned"
        state.announce("refused", why)
        state.durable = replace(durable, stage=Stage.CLONE)
        state.server.vote = None


def reclone_if_source_replaced(state: State, register: Register) -> bool:
    """Mark this member to be cloned if the primary changed between its pg_rewind and its first
    successful start, and recovery needs WAL that only the old primary has; returns whether it
    did."""
    if state.durable.stage is not Stage.REWOUND or register.term == state.durable.rewound:
        return False
    if state.postgres.state in (PgState.UNKNOWN, PgState.STANDBY):
        return False
    if not is_takeover_complete(register) or survives_new_primary(state, register):
        return False
    state.explain("cloning", "the primary changed during pg_rewind; this member will be recloned")
    state.durable = replace(state.durable, stage=Stage.CLONE)
    request(state, Stop(immediate=True), preempt=True)
    return True


def repair_or_clone(state: State, register: Register) -> None:
    """Repair a WAL record that this standby cannot replay. If that fails and the cluster can do
    without this standby, restart it, so that it fetches that WAL again. If the record is still
    damaged then, take a new base backup, except in a standby cluster."""
    failed = repair_wal(state, register) > RECOVERY_LIMIT
    spared = primary_serves(state, register) and can_be_spared(state, register)
    if not failed or not (spared or register.is_standby_cluster):
        return
    if state.rejoining.restarted_for_damage_at != state.postgres.replay_lsn:
        give_up_damaged_wal(state)
    elif not register.is_standby_cluster:
        state.explain("cloning", f"{DAMAGED_WAL}; taking a base backup of {register.primary.name}")
        if ensure_clone(state, register):
            state.rejoining.cannot_follow = CannotFollow(register.term, DAMAGED_WAL)
            request(
                state, Stop(immediate=False), preempt=not isinstance(state.running_effect, Stop)
            )


def stop_if_past_fork(state: State, register: Register, needed: Rejoin) -> None:
    """Stop a standby that has WAL beyond the point where the primary's timeline branched off, so
    that it is rewound or cloned. It keeps running until the primary accepts writes."""
    state.explain(
        "diverged", f"local WAL has diverged from term {register.term}: waiting to run pg_rewind"
    )
    if state.settings.paused:
        state.why += ", once the cluster is resumed"
    elif state.recent_record(register.primary.name) is None:
        state.why += f"; the agent of {register.primary.name} is unreachable"
    elif is_takeover_complete(register) and primary_serves(state, register):
        because = ONLY_COPY if needed is Rejoin.CLONE else ""
        state.rejoining.cannot_follow = CannotFollow(register.term, because)
        request(state, Stop(immediate=False))


def clone_if_stuck(state: State, role: Standby, register: Register) -> None:
    """Restart or clone a standby that neither receives nor replays WAL although the primary is
    serving. The primary may have removed the WAL that the standby needs."""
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
        state.server.stuck_lsn = lsn
        state.server.stuck_since = state.now
        return
    if postgres.streaming:
        return  # The next observation shows whether it streams indeed.
    if avoid_stuck_cascade(state, role, register):
        return
    if postgres.upstream_error:
        state.server.stuck_since = state.now  # Neither a restart nor a clone would let it log in.
    waited = state.now - state.server.stuck_since
    limit = RECLONING.pause(state.rejoining.stuck_clones + 1)
    if waited > STEP_TIMEOUT and state.process.started_at < state.dcs.register_seen_at:
        # Its recovery may wait for a timeline of a promotion that came to nothing.
        state.explain("not_streaming", f"{state.why}; restarting PostgreSQL")
        request(state, Stop(immediate=False))
    elif waited > limit and can_be_spared(state, register):
        state.explain(
            "cloning", f"no WAL from {register.primary.name} for {limit:.0f} s; recloning"
        )
        if ensure_clone(state, register):
            state.rejoining.cannot_follow = CannotFollow(register.term, LACKS_WAL)
            if request(state, Stop(immediate=False)):
                state.rejoining.stuck_clones += 1
    elif state.rejoining.stuck_clones and STEP_TIMEOUT < waited <= limit:
        state.why += "; the last clone did not help" + next_attempt_at(state.epoch + limit - waited)


def keep_data_without_upstream(state: State, register: Register) -> None:
    """Drop a planned rewind or clone while its source is unreachable, so that this member starts
    with the data that it has. It can then lead a standby cluster, or be promoted by `failover
    --accept-loss`."""
    rejoining = state.rejoining
    if state.durable.stage is not Stage.NONE:
        return
    if rejoining.diverged_at and why_upstream_unavailable(state, register):
        rejoining.diverged_at = 0
    if state.recent_record_or_dcs(register.primary.name) is None:
        rejoining.cannot_follow = None


def new_data_needed(state: State, register: Register) -> tuple[Rejoin, str] | None:
    """Whether the stopped server has to be rewound or cloned, and why; None: it can be started.
    While the cluster is paused, failed starts are repeated, so that an operator can repair the
    cause."""
    stage = state.durable.stage
    fails = state.process.start_failures >= START_ATTEMPTS and not state.settings.paused
    found = state.rejoining.cannot_follow
    diverged = found if found is not None and found.term == register.term else None
    if state.operations.reinit:
        return Rejoin.CLONE, "reinitialization was requested"
    if stage in (Stage.CLONE, Stage.REWIND) or (stage is Stage.REWOUND and fails):
        return Rejoin.CLONE, "the data directory is unusable"
    if why := _why_unsound(state, register):
        return Rejoin.CLONE, why
    if state.rejoining.diverged_at:
        return _rejoin_method(state, state.rejoining.diverged_at)
    if diverged and diverged.clone_because:
        return Rejoin.CLONE, diverged.clone_because
    if stage is Stage.REWOUND:
        return None
    if diverged:
        return rewind_or_clone(state, "local WAL has diverged from the primary")
    if fails and not state.rejoining.clone_unproven:
        return Rejoin.CLONE, "PostgreSQL repeatedly fails to start"
    return None
