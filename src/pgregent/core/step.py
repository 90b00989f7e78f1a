"""The core's entry point: `step` handles one event and returns the effects to carry out.

If `state.durable` has changed, the caller has to write it to disk before it begins any effect. An
answer to an effect that is no longer in progress changes nothing.

tests/rigs/sim/assertions.py lists the invariants that every step has to keep; the simulator checks
them.

Changes: agent, dcs, durable, epoch, now, operations, poolers, postgres, process, readers,
rejoining, role, server.
"""

from dataclasses import replace

from pgregent.core.cluster.bootstrap import plan_bootstrap
from pgregent.core.cluster.closing import keep_closed
from pgregent.core.cluster.lost_register import plan_lost_register, recreate_register_on_request
from pgregent.core.cluster.standby_cluster import (
    STAYS_STOPPED,
    demote_if_closed,
    plan_demotion,
    plan_standby_cluster,
)
from pgregent.core.cluster.view import (
    accept_register,
    handle_cas_result,
    handle_member_put,
    handle_peer_evidence,
    handle_peer_record,
    handle_register_read,
)
from pgregent.core.effect_results import (
    handle_done,
    handle_failed,
    handle_server_exit,
    note_lasting_start,
)
from pgregent.core.effects import (
    CatchUp,
    CompleteWal,
    DataEffect,
    Effect,
    Promote,
    Seal,
    Start,
    Stop,
)
from pgregent.core.events import (
    AbortUpgrade,
    AcceptLoss,
    CasAnswer,
    CheckPoolers,
    CutOver,
    DcsFailed,
    DeadlineConfirmed,
    DeclarePromotion,
    Done,
    Event,
    Failed,
    FinishUpgrade,
    KeepRole,
    Leave,
    LossesFound,
    MemberPut,
    Observed,
    PeerClosed,
    PeerHeard,
    PoolerHeard,
    PostgresExited,
    Probed,
    ReadersDiverted,
    RecreateRegister,
    RegisterChanged,
    RegisterRead,
    Reinitialize,
    Remove,
    Request,
    ResetDamping,
    Restart,
    RestartAgent,
    RollBackUpgrade,
    ScriptEnded,
    StartUpgrade,
    SuspendConfirmed,
    SuspensionChanged,
    Switchover,
    Tick,
    UpgradeEnded,
)
from pgregent.core.failover.damping import note_failovers, reset_damping
from pgregent.core.failover.subscriptions import note_subscriptions
from pgregent.core.fencing.agent_restart import plan_agent_restart
from pgregent.core.fencing.guard import explain_suspension, handle_suspension, instruct_guard
from pgregent.core.fencing.lease import handle_deadline_confirmed
from pgregent.core.fencing.short_lease import handle_suspend_confirmed
from pgregent.core.fitness.collations import note_collation_versions
from pgregent.core.fitness.health import silent_since, was_suspended_during
from pgregent.core.fitness.isolation import note_contact
from pgregent.core.fitness.scripts import handle_script_result, review_script
from pgregent.core.heartbeats.heartbeat import is_beat_due, publish
from pgregent.core.heartbeats.problems import note_long_scripts, note_problems
from pgregent.core.intervals import longest_gap_after
from pgregent.core.operations.accepted_loss import begin_accepted_loss, plan_accepted_loss
from pgregent.core.operations.failback import plan_failback
from pgregent.core.operations.promotion import declare_promotion
from pgregent.core.operations.reinitialize import begin_reinitialize, plan_reinitialize
from pgregent.core.operations.removal import begin_removal, plan_removal
from pgregent.core.operations.restart import begin_restart, plan_restart
from pgregent.core.operations.restore import begin_cut_over, plan_cut_over
from pgregent.core.operations.shutdown import begin_leaving, keep_role, plan_leaving
from pgregent.core.operations.switchover import begin_switchover, plan_switchover
from pgregent.core.operations.switchover_losses import handle_losses
from pgregent.core.pace import can_share_decision, is_decision_due, is_routine, is_settled
from pgregent.core.primary.plan import plan_primary
from pgregent.core.primary.resignation import plan_resignation
from pgregent.core.retries import explain_retries, review_retries
from pgregent.core.routing.idle_readers import end_idle_readers
from pgregent.core.routing.poolers import forget_silent_poolers, handle_pooler_report
from pgregent.core.routing.read_only_lag import measure_replay_lag
from pgregent.core.standby.plan import plan_standby
from pgregent.core.state import State
from pgregent.core.state.roles import Primary, Standby
from pgregent.core.storage.plan import explain_storage, stop_without_storage
from pgregent.core.synchronous.sync_sets import check_standby_names, note_walsenders
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.register import Register
from pgregent.core.upgrade.member import handle_upgrade_result
from pgregent.core.upgrade.plan import plan_upgrade
from pgregent.core.upgrade.primary import handle_upgrade_request
from pgregent.core.upgrade.rollback import begin_rollback
from pgregent.core.wal.high_water import note_own_vote

_OUTDATES_OBSERVATIONS = Start | Stop | DataEffect | Promote | Seal | CatchUp | CompleteWal


def step(
    state: State, event: Event, now: float, epoch: float = 0.0, following: Event | None = None
) -> list[Effect]:
    """Apply one event to `state`, and return the actions to carry out. `now` is monotonic time;
    `epoch` is Unix time, used for timestamps. `following` is the next event, if one is queued."""
    agent = state.agent
    if now - state.now > longest_gap_after(state.heartbeats.published):  # This process was frozen.
        agent.awake_since = now
        agent.frozen_for = now - state.now
        # Earlier silence counts, or an agent that often stalls would never report a hung server.
        state.server.silent_since = silent_since(state) + now - state.now
    state.now = now
    state.epoch = epoch
    state.out = []
    agent.has_news = agent.has_news or not is_routine(state, event)
    _apply_event(state, event)
    state.update_role()
    if state.running and not isinstance(state.running_effect, Stop):
        # A server that is stopped while no agent runs and the cluster is paused must stay stopped.
        state.allow_start(False)
    _note_standby(state)
    if can_share_decision(event, following):
        return state.out
    acts = agent.has_news or is_beat_due(state)
    if agent.has_news or (acts and is_decision_due(state)):
        agent.decided_with = state.settings
        agent.has_news = False
        agent.decided_at = now
        if not agent.exiting:
            _decide(state)
    # In a steady state, a renewed lease can wait for the heartbeat, unless a watchdog counts on it.
    if acts or not agent.settled or state.settings.has_watchdog:
        instruct_guard(state)
    if not acts:
        return state.out
    publish(state)
    plan_agent_restart(state)
    agent.settled = is_settled(state)
    return state.out


def _decide(state: State) -> None:
    register = state.register
    forget_silent_poolers(state)
    note_failovers(state)
    note_own_vote(state)
    note_collation_versions(state)
    measure_replay_lag(state)
    end_idle_readers(state)
    note_lasting_start(state)
    review_retries(state)
    state.why = state.agent.plain_why or state.why  # A plan may keep it; errors must not pile up.
    state.operations.preparing = None
    if state.dcs.loss is not None:
        plan_lost_register(state, state.dcs.loss)
    if _plan_stop_or_new_data(state, register) or stop_without_storage(state):
        pass
    elif state.has_foreign_data:
        state.explain(
            "foreign_data",
            "the data directory belongs to another cluster (system identifier "
            f"{state.postgres.system_id}): move it away, or correct data_dir",
        )
    elif register is not None and register.is_standby_cluster and isinstance(state.role, Standby):
        plan_standby_cluster(state, state.role, register)
    elif register is None or register.term == 0:
        plan_bootstrap(state)
    elif keep_closed(state, register):
        demote_if_closed(state, register)
    elif _plan_operation(state, register):
        pass
    elif (
        state.stays_stopped
        and state.stopped
        and state.running_effect is None
        and not register.electing
    ):
        state.role.stop_requesting_failover()
        state.why = STAYS_STOPPED
    elif isinstance(state.role, Primary):
        plan_primary(state, state.role, register)
        plan_failback(state, state.role, register)
    else:
        plan_standby(state, state.role, register)
    state.why = state.operations.preparing or state.why
    if register is not None:
        plan_resignation(state, register)
    plan_accepted_loss(state)
    plan_removal(state)
    review_script(state)
    _annotate_why(state)


def _annotate_why(state: State) -> None:
    """Add current errors, such as failed attempts, to the status text that `pgregent why` shows."""
    explain_storage(state)
    state.agent.plain_why = state.why
    if state.is_suspended:
        explain_suspension(state)
    state.why += explain_retries(state)
    if state.dcs.loss is not None:
        progress = state.dcs.loss.progress
        state.explain("dcs_lost", f"the DCS lost data: {progress}; meanwhile: {state.why}")
    if state.postgres.login_error:
        state.why += f"; the agent cannot log in to PostgreSQL: {state.postgres.login_error}"


def _plan_stop_or_new_data(state: State, register: Register | None) -> bool:
    """Continue a major upgrade, this member's shutdown or a restore. Returns False if none of them
    occupies the member now."""
    if register is not None and plan_upgrade(state, register):
        return True
    if state.operations.leaving is not None and plan_leaving(state, state.operations.leaving):
        return True
    return register is not None and plan_cut_over(state, register)


def _plan_operation(state: State, register: Register) -> bool:
    """Continue a switchover, restart, demotion or reinitialisation. Returns False if the member
    should do its normal work instead."""
    if state.operations.leaving is not None:
        return False
    if state.operations.switchover is not None:
        return plan_switchover(state, register, state.operations.switchover)
    if state.operations.restart is not None:
        return plan_restart(state, state.operations.restart)
    if state.is_primary and (state.settings.is_standby_cluster or state.operations.demotion):
        return plan_demotion(state, register)
    return plan_reinitialize(state, register)


def _apply_event(state: State, event: Event) -> None:
    match event:
        case PeerHeard(record):
            note_contact(state)
            handle_peer_record(state, record)
        case Tick():
            pass
        case RegisterRead() | DcsFailed() | MemberPut() | CasAnswer():
            _apply_dcs_event(state, event)
        case RegisterChanged(register):
            accept_register(state, register)
        case PeerClosed() | Probed():
            handle_peer_evidence(state, event)
        case PoolerHeard(report):
            handle_pooler_report(state, report)
        case ReadersDiverted():
            state.readers.diverted_at = state.now
        case SuspensionChanged():
            handle_suspension(state, event)
        case DeadlineConfirmed():
            handle_deadline_confirmed(state, event)
        case SuspendConfirmed():
            handle_suspend_confirmed(state, event)
        case Observed(postgres, effects_done):
            _apply_observation(state, postgres, effects_done)
        case PostgresExited(why, data_at_fault):
            handle_server_exit(state, why, data_at_fault=data_at_fault)
        case Done() | Failed() | ScriptEnded() | UpgradeEnded() | LossesFound():
            _apply_result(state, event)
        case _:
            _apply_request(state, event)


def _apply_result(
    state: State, event: Done | Failed | ScriptEnded | UpgradeEnded | LossesFound
) -> None:
    match event:
        case Done():
            handle_done(state, event)
        case Failed():
            handle_failed(state, event)
        case ScriptEnded():
            handle_script_result(state, event)
        case UpgradeEnded():
            handle_upgrade_result(state, event)
        case LossesFound():
            handle_losses(state, event)


def _apply_dcs_event(state: State, event: RegisterRead | DcsFailed | MemberPut | CasAnswer) -> None:
    match event:
        case RegisterRead(register, asked_at, members):
            note_contact(state)
            handle_register_read(state, register, asked_at, members)
        case DcsFailed(reason):
            state.dcs.reads = False
            state.dcs.error = reason
        case MemberPut(failure):
            handle_member_put(state, failure)
        case CasAnswer():
            handle_cas_result(state, event)


def _apply_request(state: State, event: Request) -> None:
    match event:
        case RestartAgent() | KeepRole() | Leave():
            _apply_stop_request(state, event)
        case StartUpgrade() | AbortUpgrade() | FinishUpgrade():
            handle_upgrade_request(state, event)
        case RollBackUpgrade():
            begin_rollback(state, event)
        case Remove():
            begin_removal(state, event)
        case AcceptLoss():
            begin_accepted_loss(state, event)
        case CutOver():
            begin_cut_over(state, event)
        case Switchover():
            begin_switchover(state, event)
        case RecreateRegister(seq):
            recreate_register_on_request(state, seq)
        case DeclarePromotion():
            declare_promotion(state, event)
        case Restart():
            begin_restart(state, event)
        case Reinitialize():
            begin_reinitialize(state, event)
        case ResetDamping(term):
            reset_damping(state, term)
        case CheckPoolers(number):
            state.poolers.check = number


def _apply_stop_request(state: State, event: RestartAgent | KeepRole | Leave) -> None:
    match event:
        case RestartAgent():
            state.agent.restart_since = min(state.agent.restart_since, state.now)
        case KeepRole(term):
            keep_role(state, term)
        case Leave(cluster):
            begin_leaving(state, cluster=cluster)


def _apply_observation(state: State, postgres: Postgres, effects_done: int) -> None:
    if isinstance(state.running_effect, Promote) and effects_done == state.process.effects_done:
        # Only its progress, which the others wait for. The rest comes with the effect's answer.
        replayed = postgres.replay_lsn if postgres.state is PgState.STANDBY else 0
        state.postgres = replace(
            state.postgres,
            replay_lsn=max(replayed, state.postgres.replay_lsn),
            promotion_steps=postgres.promotion_steps,
        )
    if effects_done != state.process.effects_done or isinstance(
        state.running_effect, _OUTDATES_OBSERVATIONS
    ):
        note_long_scripts(state, postgres)
        return
    if was_suspended_during(state, postgres):
        return
    was_running = state.running
    if was_running and postgres.state in (PgState.STOPPED, PgState.ABSENT):
        handle_server_exit(state, "PostgreSQL was found stopped")
    if postgres.login_error and not state.postgres.login_error:
        state.announce("refused", f"the agent cannot log in to PostgreSQL: {postgres.login_error}")
    state.server.streaming_steadily = postgres.streaming and state.postgres.streaming
    state.postgres = postgres
    state.server.observed_at = state.now
    note_walsenders(state)
    note_subscriptions(state)
    check_standby_names(state)
    note_problems(state)


def _note_standby(state: State) -> None:
    """Record a standby's recovery: a rewind is complete once the standby accepts connections, and
    failed starts and doubts about a clone are forgotten once it streams."""
    if state.postgres.state is not PgState.STANDBY:
        return
    if state.durable.stage is Stage.REWOUND:
        state.durable = replace(state.durable, stage=Stage.NONE)
    if state.postgres.streaming:
        state.process.start_failures = 0
        state.rejoining.clone_unproven = state.rejoining.repair_unproven = False
        state.rejoining.rewind_failures = 0
        if state.operations.reinit is None:
            state.rejoining.repair_failures = 0
