"""Updates the state when an effect has succeeded or failed, and when the server has exited.

Changes: durable, operations, postgres, process, rejoining, retries, role, running_effect, server.
"""

from dataclasses import replace

from pgregent.core.effects import (
    AdmitClients,
    ApplySyncSet,
    Barrier,
    BeginRepair,
    CatchUp,
    Checkpoint,
    Clone,
    CompleteWal,
    DataEffect,
    Follow,
    Initdb,
    PostgresEffect,
    PrepareClone,
    PrepareRewind,
    Promote,
    ReadWalEnd,
    RepairWal,
    Rewind,
    Seal,
    SetAside,
    Start,
    Stop,
)
from pgregent.core.events import Created, Done, Failed, Promoted, Result, Sealed
from pgregent.core.failover.election import vote_is_eligible
from pgregent.core.failover.subscriptions import note_crash
from pgregent.core.fitness.health import was_suspended_during
from pgregent.core.operations.restart import end_restart
from pgregent.core.operations.restore import note_set_aside
from pgregent.core.replication.cascading import verify_timeline
from pgregent.core.retries import START, action_name, note_failure, note_success
from pgregent.core.standby.base_backup import allow_other_ways, handle_clone_result
from pgregent.core.standby.in_place import note_failed_repair, note_repair_begun
from pgregent.core.standby.rewinding import note_failed_rewind, note_rewound
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.state.server import ServerRun, ShortLease
from pgregent.core.synchronous.sync_sets import synchronous_standby_names
from pgregent.core.timing import RESTART_TIME
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.record import Vote
from pgregent.core.types.register import Position, SyncSet


def handle_server_exit(state: State, why: str, *, data_at_fault: bool = True) -> None:
    """Record that PostgreSQL has exited unexpectedly; an exit during or soon after a start counts
    as a failed start. Does nothing while the agent is stopping the server itself."""
    if isinstance(state.running_effect, Stop):
        return
    note_crash(state)
    if state.running or state.running_effect is not None:
        state.announce("postgres_exited", why)
        end_restart(state, why)
    if not state.stopped or isinstance(state.running_effect, Start):
        state.allow_start(False)
    state.process.exited_at = state.now
    if isinstance(state.running_effect, Promote):
        _note_failed_promotion(state)
    if (
        isinstance(state.running_effect, Start)
        or state.now - state.process.started_at < RESTART_TIME
    ):
        state.process.start_failures += data_at_fault
        note_failure(state, Start(0, None, None), why)
        state.process.start_error = (
            why if isinstance(state.running_effect, Start) or not data_at_fault else ""
        )
    if not isinstance(state.running_effect, DataEffect):
        state.running_effect = None
    last = state.postgres
    state.postgres = Postgres(
        PgState.STOPPED,
        system_id=last.system_id,
        version=last.version,
        installed_version=last.installed_version,
    )
    _forget_server(state)


def note_lasting_start(state: State) -> None:
    """Forget the retry delay of earlier failed starts once PostgreSQL streams, serves clients or
    has stayed up for RESTART_TIME."""
    lasts = state.now - state.process.started_at >= RESTART_TIME
    if state.running and (lasts or state.postgres.streaming or state.server.opened):
        state.retries.failed.pop(START, None)


def _note_failed_promotion(state: State) -> None:
    state.process.promotions_failed += 1
    state.process.promotion_failed_at = state.now


def _forget_server(state: State) -> None:
    if state.process.kill_reason:
        # Only now, because writing an event to a hanging disk would have delayed the kill.
        state.announce("killed", state.process.kill_reason)
        state.process.kill_reason = ""
    state.process.effects_done += 1
    state.rejoining.rewind_ready = None
    # If only the connection to the guard was lost, the server is still running.
    state.server = ServerRun(short_lease=ShortLease.inherited(state.durable, state.now))
    if state.durable.promoting:  # A new value is synced before the others hear of the exit.
        state.durable = replace(state.durable, promoting=0)


def handle_done(state: State, answer: Done) -> None:
    """Update the state after an action on PostgreSQL has succeeded. The result is ignored if the
    agent no longer waits for that action."""
    effect = answer.effect
    if isinstance(effect, Barrier):
        if state.server.barrier == effect:
            state.server.barrier = None
            note_success(state, effect)
            if state.server.applied == effect.sync_set:
                state.server.confirmed = effect.sync_set
                if isinstance(state.role, Primary):
                    state.role.may_cancel_election = True
        return
    if isinstance(effect, PrepareClone):
        handle_clone_result(state, answer)
        return
    if isinstance(effect, Checkpoint):
        _note_checkpoint(state, effect)
        return
    if state.running_effect != effect:
        return
    state.running_effect = None
    state.process.effects_done += 1
    if answer.postgres is not None and not was_suspended_during(state, answer.postgres):
        state.postgres = answer.postgres
    if not isinstance(effect, Start | PrepareRewind):
        note_success(state, effect)
    _apply_result(state, effect, answer.result)


def _apply_result(state: State, effect: PostgresEffect, result: Result) -> None:
    match effect:
        case Stop():
            _note_stopped(state)
        case Start(term, sync_set, upstream, deadline):
            state.server.confirmed_deadline = deadline
            state.server.confirmed_slack = 0.0
            state.server.closed_to_clients = sync_set is not None
            state.process.is_own = True
            state.process.started_at = state.now
            state.operations.restart = None
            state.process.start_error = ""
            # The guard ignored any deadline while nothing ran: send it again.
            state.server.deadline = float("-inf")
            _note_applied(state, sync_set)
            if upstream is not None:
                why = f"following {upstream.name} in term {term}"
                state.announce("follow", why, how="follow")
            state.server.upstream = upstream
            state.server.upstream_term = term if upstream else 0
        case Follow(upstream, term):
            state.server.upstream = upstream
            state.server.upstream_term = term
            state.announce("follow", f"following {upstream.name} in term {term}", how="follow")
        case Seal() | CatchUp() | CompleteWal() | ReadWalEnd():
            state.server.archive_read = isinstance(effect, Seal) and effect.read_archive
            _note_sealed(state, result)
        case AdmitClients():
            state.server.closed_to_clients = False
        case Promote():
            # A standby accepts client connections.
            state.server.closed_to_clients = False
            if isinstance(result, Promoted):
                _note_promoted(state, effect, result)
        case ApplySyncSet(sync_set=sync_set):
            _note_applied(state, sync_set)
        case RepairWal():
            pass  # The next observations show whether replay continues.
        case _:
            _note_new_data(state, effect, result)


def _note_new_data(
    state: State,
    effect: DataEffect,
    result: Result,
) -> None:
    rejoining = state.rejoining
    match effect:
        case PrepareRewind():
            rejoining.rewind_ready = effect
        case Rewind():
            note_rewound(state, effect, result)
        case BeginRepair():
            note_repair_begun(state)
        case Clone(backup_of=backup_of):
            state.durable = replace(state.durable, stage=Stage.NONE, promoted=0)
            rejoining.cannot_follow = rejoining.clone_ready = None
            rejoining.clone_unproven = not backup_of and not rejoining.is_repairing
            rejoining.repair_unproven = rejoining.is_repairing
            rejoining.clone_from_primary = rejoining.is_repairing = False
            rejoining.rewind_failures = rejoining.repair_failures = 0
        case SetAside():
            note_set_aside(state, effect)
        case Initdb():
            _note_created(state, result)


def _note_sealed(state: State, result: Result) -> None:
    state.server.upstream = None
    state.server.upstream_term = 0
    if isinstance(result, Sealed):
        # The end that was seen before may be too low, and lie before a fork that the WAL has passed
        # since.
        flushed = result.position.lsn if result.is_record_end else 0
        state.postgres = replace(state.postgres, position=result.position, flushed_lsn=flushed)
        state.server.sealed_timeline = max(result.position.timeline, result.newest_history)
        if verify_timeline(state, state.server.sealed_timeline):
            _vote(state, result)


def _note_checkpoint(state: State, effect: Checkpoint, failure: str = "") -> None:
    """Let the planned shutdowns go on. A checkpoint that has failed only makes them slower."""
    if state.server.checkpoint != effect:
        return
    state.server.checkpoint = None
    if failure:
        state.announce("failed", f"checkpoint: {failure}")
    for operation in state.operations.shutdowns:
        operation.checkpointed = True


def _note_stopped(state: State) -> None:
    state.process.exited_at = state.now
    state.allow_start(True)
    if state.operations.restart is not None:
        state.operations.restart.stopped = True
        state.operations.restart.holding = False
    if state.operations.upgrade is not None and state.operations.upgrade.holding:
        state.operations.upgrade.stopped = True
    _forget_server(state)
    state.server.has_no_sessions = True


def _note_created(state: State, created: Result) -> None:
    if not isinstance(created, Created):
        return
    state.postgres = replace(state.postgres, system_id=created.system_id)
    register = state.register
    if register is not None and (register.term or register.primary != state.me):
        # Another member has created the cluster meanwhile: this directory does not belong to it.
        state.durable = replace(state.durable, stage=Stage.CLONE)


def _note_applied(state: State, sync_set: SyncSet | None) -> None:
    state.server.applied = sync_set
    state.server.confirmed = None
    state.process.names_were_empty = sync_set is not None and not synchronous_standby_names(
        sync_set
    )


def _vote(state: State, sealed: Sealed) -> None:
    eligible, reason = vote_is_eligible(state)
    state.server.voted_at = state.now
    state.server.catching_up = False
    state.server.highest_vote = max(state.server.highest_vote, sealed.position)
    own = state.postgres.system_id
    history = sealed.newest_history
    state.server.vote = Vote(
        round=sealed.round,
        position=sealed.position,
        newest_history=history,
        eligible=eligible,
        reason=reason,
        system_id=own,
        priority=state.priority,
    )


def _note_promoted(state: State, effect: Promote, promoted: Promoted) -> None:
    if promoted.timeline != effect.term:
        state.announce(
            "fenced",
            f"PostgreSQL was promoted to timeline {promoted.timeline} instead of "
            f"{effect.term}; this member does not become the primary",
        )
        return
    state.durable = replace(state.durable, promoted=effect.term, promoting=0)
    _note_applied(state, None)
    position = Position(promoted.timeline, promoted.start)
    state.postgres = replace(state.postgres, state=PgState.PRIMARY, position=position)
    state.process.is_own = True
    state.process.promotions_failed = 0
    if promoted.has_unlogged_tables and not state.settings.disposable_unlogged_tables:
        state.announce(
            "unlogged",
            f"the unlogged tables are empty on the new primary {state.me.name}, because standbys "
            "do not get their rows",
        )
    if isinstance(state.role, Primary):
        state.role.promotion = promoted
        state.role.promoted_at = state.now
        state.role.fenced_on = -1


def handle_failed(state: State, answer: Failed) -> None:
    """Handle an effect that failed, or whose outcome is unknown."""
    if isinstance(answer.effect, Barrier):
        if state.server.barrier == answer.effect:
            # Perhaps other names are in force: apply the sync set again before the next barrier.
            state.server.barrier = state.server.applied = None
            note_failure(state, answer.effect, answer.reason)
            state.announce("failed", f"barrier: {answer.reason}")
        return
    if isinstance(answer.effect, PrepareClone):
        handle_clone_result(state, answer)
        return
    if isinstance(answer.effect, Checkpoint):
        _note_checkpoint(state, answer.effect, answer.reason)
        return
    if state.running_effect != answer.effect:
        return
    state.running_effect = None
    state.process.effects_done += 1
    if answer.postgres is not None and not was_suspended_during(state, answer.postgres):
        state.postgres = answer.postgres
    note_failure(state, answer.effect, answer.reason)
    state.announce("failed", f"{action_name(answer.effect)}: {answer.reason}")
    if isinstance(answer.effect, Promote):
        _note_failed_promotion(state)
    if isinstance(answer.effect, ReadWalEnd):
        state.server.wal_end_unreadable = True
    if isinstance(answer.effect, CatchUp | CompleteWal):
        # Its WAL may have become longer than its vote says: it has to vote again.
        state.server.vote = None
    if isinstance(answer.effect, Clone):
        # If the old directory is usable, a start shows again what it needs.
        state.rejoining.cannot_follow = state.rejoining.clone_ready = None
        state.rejoining.clone_from_primary = True
        waits = state.settings.paused and state.postgres.state is not PgState.ABSENT
        is_final = state.durable.stage is Stage.NONE or waits
        state.rejoining.clone_failure = answer.reason if is_final else ""
        allow_other_ways(state)
    if isinstance(answer.effect, BeginRepair):
        note_failed_repair(state, answer.reason)
    if isinstance(answer.effect, PrepareRewind | Rewind):
        note_failed_rewind(state, answer)
    if isinstance(answer.effect, Stop) and state.postgres.state is PgState.STOPPED:
        # Its guard died meanwhile, and the next one ended what ran.
        _note_stopped(state)
    if isinstance(answer.effect, Start):
        end_restart(state, answer.reason)
        term = state.server.requested_term
        _forget_server(state)
        # Its recovery may only take longer than the agent waits.
        state.server.requested_term = term
