"""GET /pgregent/status: the cluster as this agent sees it, served from memory. With `?renew`, the
agent then repeats its checks if they are old.

GET /pgregent/forecast returns the same, after asking the DCS's servers which of them serve.
"""

import time
from collections.abc import Callable
from dataclasses import replace

from aiohttp import web

from pgregent import __version__
from pgregent.common.client.statuses import FORECAST_PATH, RENEW, Statuses
from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.status import (
    AttemptStatus,
    DcsStatus,
    HistoryEntry,
    LossForecast,
    LossStatus,
    MemberStatus,
    MissingMember,
    ProblemStatus,
    ProcessIds,
    Status,
    UpgradeStatus,
    VerdictFields,
    VerdictStatus,
    WalEnd,
    WarmupFields,
    WorkStatus,
)
from pgregent.core.effects import (
    Clone,
    PrepareRewind,
    Promote,
    ReadWalEnd,
    RemoveOldVersion,
    Rewind,
    Start,
    Stop,
)
from pgregent.core.errors import Refused
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.operations.accepted_loss import (
    Missing,
    missing_members,
    unsatisfied_sync_sets,
    why_loss_cannot_be_accepted,
)
from pgregent.core.reasons import code_of
from pgregent.core.reports import explain
from pgregent.core.reports.forecast import Loss, forecasts
from pgregent.core.reports.tolerance import explain_tolerance, silence_timeout
from pgregent.core.retries import lasting_clone_failure
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.types.observation import PgState
from pgregent.core.types.operation_kinds import RESTART
from pgregent.core.types.record import Record
from pgregent.core.types.register import CANCELLED, Position, Register
from pgregent.core.wal.damaged_wal import is_beyond_repair, replayable_end
from pgregent.member.api.node import Node, format_lsn, is_silent
from pgregent.member.api.server import read_routes
from pgregent.member.health.judge import judge_status
from pgregent.member.health.verdict import Condition, Verdict, verdict

VERSION = 1

Processes = Callable[[], ProcessIds]
_HEADLINES = {
    Condition.NO_PRIMARY: "no primary",
    Condition.UNKNOWN: "no primary is reachable from {name}",
    Condition.COMMITS_BLOCKED: "commits are blocked",
}


def status(node: Node, processes: Processes) -> Status:
    """Return the cluster as this member sees it."""
    state = node.state
    own = record_of(state)
    records = explain.all_records(state, own)
    register = state.register
    primary = register.primary.name if register and register.term else None
    primary_record = records.get(register.primary.name) if register else None
    end = primary_record.position.lsn if primary_record and primary_record.position else 0
    restart = node.scheduled_restart
    switchover = node.scheduled_switchover
    document = Status(
        v=VERSION,
        version=__version__,
        scope=node.scope,
        name=state.me.name,
        register=register,
        primary=primary,
        standby_leader=register.primary.name if register and register.is_standby_cluster else None,
        term=register.term if register else 0,
        **vars(verdict_fields(node, own)),
        state_code=code_of(state.why),
        synchronous_cross_site=state.settings.cross_site.value,
        failback=state.role.failback.why if isinstance(state.role, Primary) else "",
        forgotten={
            n: explain.explain_silence(state, n) for n in sorted(records) if node.is_expired(n)
        },
        members=[_member(state, r, register, end) for _, r in sorted(records.items())],
        dcs=DcsStatus(
            ok=state.dcs.ok,
            why=state.dcs.error,
            lost=state.dcs.loss.progress if state.dcs.loss else "",
        ),
        history=[
            HistoryEntry(
                term=t.term,
                member=t.primary.name,
                at=t.at,
                why=t.why,
                ended_timeline=t.parent,
                ended_lsn=t.start,
            )
            for t in (register.terms if register else ())
        ],
        hold_timeout=node.hold_timeout,
        trusted_cas=node.trusted_cas,
        switchover=state.operations.switchover is not None,
        switchovers_ended=state.operations.last.switchovers,
        switchover_failure=state.operations.last.switchover_failure,
        switchover_failure_code=code_of(state.operations.last.switchover_failure),
        checks_losses=True,
        loss=estimate_loss(state),
        removing=sorted(state.operations.removals),
        paused=state.settings.paused,
        restarting=state.operations.restart is not None,
        restart_failure=state.operations.last.restart_failure,
        restart_failure_code=code_of(state.operations.last.restart_failure),
        poolers=sorted(state.poolers.reports),
        reinitializing=state.operations.reinit is not None
        or isinstance(state.running_effect, Clone),
        repairs_in_place=state.settings.repairs_in_place,
        clone_failure=state.rejoining.clone_failure,
        lasting_clone_failure=lasting_clone_failure(state),
        rewound_from=state.rejoining.rewound_from,
        reads_archive=state.reads_archive,
        started_at=run_id(state),
        state=node.pg_state,
        server_version=node.server_version(),
        tags=node.visible_tags,
        drill=node.drill,
        has_own_hba=node.has_own_hba,
        pending_restart=node.current_pending_restart,
        scheduled_restart=restart.document if restart is not None else None,
        scheduled_switchover=switchover.document if switchover is not None else None,
        schedules=node.schedules,
        upgrade=_upgrade(node),
        upgrading=state.operations.upgrade is not None,
        rollback=AttemptStatus(
            under_way=state.operations.upgrade_work.rollback is not None,
            failure=state.operations.upgrade_work.rollback_failure,
            failure_code=code_of(state.operations.upgrade_work.rollback_failure),
        ),
        restore=AttemptStatus(
            under_way=state.operations.restore_work.request is not None,
            failure=state.operations.restore_work.failure,
            failure_code=code_of(state.operations.restore_work.failure),
        ),
        work=_work(state),
        warmup=WarmupFields(warm_bytes=node.warmup.warm_bytes),
        processes=processes(),
        checks=node.last_checks.document(node.clock(), node.checks.valid_until),
    )
    problems = Statuses({state.me.name: document}).problems
    return replace(
        document,
        operations=node.operations.update(document),
        health=judge_status(document, problems, document.checks),
    )


def _work(state: State) -> WorkStatus:
    """Return what commands wait for without counting the time: a step that grows with the database
    and that the agent gives up if it hangs, and the replay of WAL that this member already has."""
    is_local = state.postgres.state is PgState.STANDBY and not (
        state.postgres.streaming or state.reads_archive
    )
    rewinds = isinstance(state.running_effect, PrepareRewind | Rewind)
    return WorkStatus(
        under_way=state.server.checkpoint is not None
        or rewinds
        or isinstance(state.running_effect, Stop | Start | ReadWalEnd | Promote),
        rewinding=rewinds,
        replayed=state.postgres.replay_lsn if is_local else 0,
    )


def _upgrade(node: Node) -> UpgradeStatus | None:
    """Return the last major upgrade, and this member's part in it."""
    register = node.state.register
    own = node.state.operations.upgrade_work
    if register is None or (upgrade := register.upgrade) is None:
        return None
    pending = register.pending_upgrade is not None
    cancelled = not pending and register.committed_upgrade is None
    return UpgradeStatus(
        id=upgrade.id,
        phase=CANCELLED if cancelled else upgrade.phase,
        pending=pending,
        major=upgrade.major,
        members=[member.name for member in upgrade.members],
        why=upgrade.why or ("the primary has failed, or the DCS lost data" if cancelled else ""),
        step=node.texts.mask(node.upgrade_step()),
        failure=own.failure if isinstance(own.failed, RemoveOldVersion) else "",
        old_removed=own.removed == upgrade.id,
        kept=upgrade.kept,
        committed_at=upgrade.committed_at,
        is_rollback=upgrade.is_rollback,
    )


def own_status(node: Node) -> Status:
    """Return the status for a check within this agent."""
    return status(node, node.processes)


def run_id(state: State) -> str:
    """Return an identifier that changes with each start of PostgreSQL or of this agent."""
    return f"{state.started_at:.6f} {state.process.started_at:.6f}"


def require_same_run(state: State, started_at: str) -> None:
    """Raise Refused unless `started_at` is the current `run_id`."""
    if started_at != run_id(state):
        why = "the agent or PostgreSQL has restarted in the meantime; try again"
        raise Refused(why, "state_changed")


def _member(state: State, record: Record, register: Register | None, end: int) -> MemberStatus:
    name = record.incarnation.name
    mine = name == state.me.name
    received_at = state.now if mine else state.peers[name].heard_at
    ago = state.now - received_at
    silent = is_silent(state, record)
    primary = register is not None and register.primary == record.incarnation
    receive = None if primary or record.position is None else record.position.lsn
    replay = None if primary or record.position is None else record.replay_lsn
    return MemberStatus(
        name=name,
        incarnation=record.incarnation.id,
        beat=record.beat,
        site=record.site,
        host=record.host,
        port=record.port,
        api_url=record.api_url,
        role=_role(record, register),
        upstream=record.upstream or None,
        state="not answering" if silent else _state(record),
        timeline=record.position.timeline if record.position else None,
        receive_lsn=format_lsn(receive),
        receive_lag=_lag(receive, end),
        replay_lsn=format_lsn(replay),
        replay_lag=_lag(replay, end),
        serving=record.serving and not silent,
        why="its agent does not answer" if silent else record.why,
        problems=[]
        if silent
        else [ProblemStatus(kind=p.kind, text=p.text) for p in record.problems],
        heard_ms_ago=int(ago * 1000) if ago < float("inf") else None,
        eligible=record.eligible,
        may_be_synchronous=record.sync and not record.nostream,
        replay_paused=record.replay_paused,
        dcs_ok=record.dcs_ok,
        dcs_lost=record.dcs_lost,
        operation="" if silent else record.operation or (RESTART if record.restarts else ""),
        ended_operation="" if silent else record.ended_operation,
        restart_at="" if silent else record.restart_at,
    )


def _role(record: Record, register: Register | None) -> str:
    if register is None:
        return "replica"
    if register.primary == record.incarnation:
        return "standby_leader" if register.is_standby_cluster else "leader"
    is_sync = register.sync_sets and register.sync_set.waits_for(record.incarnation)
    return "quorum_standby" if is_sync else "replica"


def _state(record: Record) -> str:
    if record.state is PgState.STANDBY:
        return "streaming" if record.streaming else "running"
    return "running" if record.state is PgState.PRIMARY else record.state.value


def _lag(lsn: int | None, end: int) -> int | None:
    return None if lsn is None or not end else max(0, end - lsn)


def routes(node: Node, processes: Processes) -> list[web.RouteDef]:
    def answer(request: web.Request) -> web.Response:
        if RENEW in request.query:
            node.last_checks.renew_if_old(node.clock())
        return web.json_response(write_answer(status(node, processes)))

    async def answer_after_survey(request: web.Request) -> web.Response:
        await node.dcs_survey.refresh()
        return answer(request)

    return [
        *read_routes("/pgregent/status", answer),
        web.get(FORECAST_PATH, answer_after_survey, allow_head=False),
    ]


def estimate_loss(state: State) -> LossStatus | None:
    """Estimate the lost commits if this member became the primary; None without a cluster."""
    register = state.register
    own = replayable_end(state.postgres)
    if register is None or register.term == 0:
        return None
    return LossStatus(
        is_needed=_is_needed(state, register),
        refusal=(refusal := why_loss_cannot_be_accepted(state)),
        refusal_code=code_of(refusal),
        under_way=state.operations.accepted_loss is not None,
        given_up=state.operations.last.accepted_loss_failure,
        given_up_code=code_of(state.operations.last.accepted_loss_failure),
        **vars(_position(own)),
        replayed_at=state.postgres.replayed_at or None,
        rules=[f"{r.primary.name}: {r}" for r in unsatisfied_sync_sets(state, register)],
        missing=[_missing(m, own) for m in missing_members(state, register)],
    )


def _is_needed(state: State, register: Register) -> bool:
    code = code_of(state.agent.plain_why or state.why)
    if code == "damaged_wal":
        return not state.settings.paused and is_beyond_repair(state, register)
    return code in ("lag_blocks_failover", "all_lost_wal")


def _position(position: Position | None) -> WalEnd:
    timeline = position.timeline if position is not None else None
    return WalEnd(timeline=timeline, lsn=format_lsn(position.lsn if position is not None else None))


def _missing(missing: Missing, own: Position | None) -> MissingMember:
    end = missing.position
    more = None if end is None or own is None else max(0, end.lsn - own.lsn)
    seconds = None if missing.seconds is None else round(missing.seconds, 1)
    return MissingMember(
        name=missing.name, seconds=seconds, more=more, **vars(_position(missing.position))
    )


def verdict_fields(node: Node, own: Record) -> VerdictFields:
    """Return the cluster's condition and the forecasts. In an outage, `why` and `succession`
    together have the whole verdict."""
    state = node.state
    found = verdict(state, own)
    has_primary = found.condition in (Condition.WRITABLE, Condition.COMMITS_BLOCKED)
    expected = forecasts(state, own, node.dcs_survey.ensemble)
    succession = expected.failover
    hosts = expected.hosts
    sites = expected.sites
    names = sorted(explain.all_records(state, own))
    if found.reason is None:
        if_dies = {name: hosts[name].text if name in hosts else succession for name in names}
    else:
        if not has_primary:
            succession = "; ".join(filter(None, (found.reason, found.remedy)))
        if_dies = dict.fromkeys(names, "no forecast during an outage")
        hosts = {}
        sites = {}
    return VerdictFields(
        verdict=VerdictStatus(
            condition=found.condition.value,
            summary=found.summary,
            since=None if found.since is None else node.to_epoch(found.since),
            reason=found.reason or "",
            code=code_of(found.reason or ""),
            needed=list(found.needed),
            remedy=found.remedy,
        ),
        serving=has_primary,
        why=_first_line(node, found),
        tolerance=explain_tolerance(state) if has_primary else "",
        tolerance_seconds=silence_timeout(state),
        candidates=explain.failover_candidates(state, own),
        succession=succession,
        if_dies=if_dies,
        hosts={name: _forecast(loss) for name, loss in hosts.items()},
        sites={site: _forecast(loss) for site, loss in sites.items()},
    )


def _forecast(loss: Loss) -> LossForecast:
    return LossForecast(
        members=loss.members,
        loses_commits=loss.loses_commits,
        stops_writes=loss.stops_writes,
        text=loss.text,
        stops_dcs=loss.stops_dcs,
        may_stop_dcs=loss.may_stop_dcs,
    )


def _first_line(node: Node, found: Verdict) -> str:
    state = node.state
    if found.condition not in _HEADLINES or not found.primary:
        return found.summary
    line = _HEADLINES[found.condition].format(name=state.me.name)
    if found.since is not None:
        at = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(node.to_epoch(found.since)))
        line += f" since {at} ({state.now - found.since:.0f} s ago)"
    elif found.reason and found.condition is not Condition.COMMITS_BLOCKED:
        line += f" since {state.me.name}'s agent started ({state.now - state.started_at:.0f} s ago)"
        line += ", or earlier"
    return f"{line}: {found.summary}"
