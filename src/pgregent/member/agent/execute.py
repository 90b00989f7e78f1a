"""Executes the core's effects through the ports, and reports the results as events."""

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable, Mapping
from types import CoroutineType
from typing import Any

from pgregent.common.periodic.tasks import HANGS_AFTER_S, report_failure, start_task
from pgregent.common.periodic.work import EXPECTED_ERRORS
from pgregent.common.ports.clock import Clock
from pgregent.common.ports.postgres import Answer, Donor, PostgresServer, Upgrades, Upstream
from pgregent.core.effects import (
    AdmitClients,
    ApplySyncSet,
    Barrier,
    BeginRepair,
    CatchUp,
    Checkpoint,
    Clone,
    CompleteWal,
    ConcludeUpgrade,
    ConcurrentEffect,
    CopyUpgrade,
    DataEffect,
    Deadline,
    DrainConsumers,
    EndIdleReaders,
    EndWalsender,
    FindLosses,
    Follow,
    Initdb,
    InstallUpgrade,
    KillScript,
    PostgresEffect,
    PrepareClone,
    PrepareRewind,
    PrepareUpgrade,
    Probe,
    Promote,
    ReadWalEnd,
    RemoveOldVersion,
    RepairWal,
    RevertUpgrade,
    Rewind,
    RunScript,
    RunUpgrade,
    Seal,
    SetAside,
    Slots,
    Start,
    Stop,
    Suspend,
    UpgradeEffect,
    UpgradeStep,
)
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import (
    Created,
    DeadlineConfirmed,
    Done,
    Event,
    Failed,
    Installed,
    LossesFound,
    Probed,
    Result,
    Rewound,
    ScriptEnded,
    Sealed,
    SuspendConfirmed,
    Upgraded,
    UpgradeEnded,
)
from pgregent.core.reasons import Reason
from pgregent.core.replication.upstream import REMOTE
from pgregent.core.state import State
from pgregent.core.synchronous.sync_sets import placeholder_names, synchronous_standby_names
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, SyncSet

log = logging.getLogger("pgregent")

_NEEDS_NO_OBSERVATION = (Seal, CatchUp, CompleteWal, Follow, Promote, ApplySyncSet)
"""After these effects, the result tells the core enough about the server."""


def _report_if_bug(effect: object, error: Exception) -> None:
    if not isinstance(error, EXPECTED_ERRORS):
        report_failure(f"the action {type(effect).__name__}", error)


class Executor:
    """Runs one PostgreSQL effect, one barrier, one checkpoint, one base backup, one script and one
    step of an upgrade at a time, side by side. A new effect cancels an unfinished one of its
    kind."""

    def __init__(
        self,
        server: PostgresServer,
        clock: Clock,
        post: Callable[[Event], None],
        records: Callable[[], Mapping[str, Record]],
        state: State,
        *,
        upgrades: Upgrades,
    ) -> None:
        self._server = server
        self._upgrades = upgrades
        self._clock = clock
        self._post = post
        self._records = records
        self._state = state
        self._latest: dict[type | None, asyncio.Task[None]] = {}
        """The latest effect of each kind; None stands for the PostgreSQL effects."""
        self._others: set[asyncio.Task[None]] = set()

    def start(
        self,
        effect: PostgresEffect
        | ConcurrentEffect
        | UpgradeEffect
        | Slots
        | EndWalsender
        | EndIdleReaders
        | Deadline
        | Suspend
        | RunScript
        | KillScript
        | FindLosses
        | Probe,
    ) -> None:
        """Start an effect. If Slots, EndWalsender, Deadline or Suspend fails, the core requests it
        again."""
        match effect:
            case Slots():
                spawn(self._others, self._update_slots(effect))
            case EndWalsender():
                spawn(self._others, self._end_walsender(effect))
            case EndIdleReaders():
                self._server.end_idle_readers(effect.begun_before)
            case Deadline():
                # If a renewal hangs, the lease ends, which is reported.
                spawn(self._others, self._set_deadline(effect), hangs_after=math.inf)
            case Suspend():
                spawn(self._others, self._suspend(effect), hangs_after=math.inf)
            case Probe():
                spawn(self._others, self._probe(effect))
            case FindLosses():
                self._replace(FindLosses, self._find_losses(effect))
            case RunScript() | KillScript():
                self._replace(RunScript, self._run_script(effect))
            case UpgradeStep() | RevertUpgrade():
                self._replace(UpgradeStep, self._run_upgrade_step(effect))
            case SetAside():
                if PrepareClone in self._latest:
                    self._latest[PrepareClone].cancel()
                self._replace(None, self._run(effect))
            case _:
                kind = type(effect) if isinstance(effect, ConcurrentEffect) else None
                self._replace(kind, self._run(effect))

    def _replace(self, kind: type | None, work: CoroutineType[Any, Any, None]) -> None:
        if kind in self._latest:
            self._latest[kind].cancel()
        self._latest[kind] = start_task(_task_name(work), work, hangs_after=math.inf)

    async def wait_until_idle(self, timeout: float) -> None:
        """Wait for up to `timeout` seconds until no PostgreSQL effect is in progress."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while (task := self._latest.get(None)) is not None and not task.done():
                    await asyncio.wait({task})

    def close(self) -> None:
        """Cancel all unfinished effects."""
        for task in (*self._latest.values(), *self._others):
            task.cancel()

    async def _run(self, effect: PostgresEffect | ConcurrentEffect) -> None:
        asked_at = self._clock.now()
        observes = not isinstance(effect, ConcurrentEffect)
        result: Result = None
        try:
            if isinstance(effect, Barrier):
                await self._server.barrier(synchronous_standby_names(effect.sync_set))
            elif isinstance(effect, Checkpoint):
                operations = self._state.operations
                await self._server.checkpoint(bool(operations.switchover or operations.leaving))
            elif isinstance(effect, PrepareClone):
                source = self._upstream(effect.source)
                donor = self._clone_source(effect)
                await self._server.prepare_clone(source, donor, effect.basebackup)
            else:
                result = await self._execute(effect)
        except Exception as error:
            # Report every kind of error: the core waits for an answer to its effect.
            if not isinstance(error, Refused | Unavailable):
                log.exception("%s failed", type(effect).__name__)
            postgres = await self._server.observe() if observes else None
            code = error.code if isinstance(error, Refused | Unavailable) else ""
            self._post(Failed(effect, Reason(code, str(error)), postgres))
            return
        took = self._clock.now() - asked_at
        log.debug("%s took %.0f ms", type(effect).__name__, took * 1000)
        if isinstance(effect, PrepareClone):
            name = (effect.donor or effect.source).name
            log.info("base backup from %s completed in %.0f s", name, took)
        observes = observes and not isinstance(effect, _NEEDS_NO_OBSERVATION)
        self._post(Done(effect, result, await self._server.observe() if observes else None))

    async def _execute(self, effect: PostgresEffect) -> Result:
        server = self._server
        label = self._state.me.label
        match effect:
            case Start(_, rule, upstream, deadline, called):
                names = placeholder_names() if rule is None else synchronous_standby_names(rule)
                source = self._upstream(upstream) if upstream is not None else None
                await server.start(
                    called or label, names, source, rule is None, deadline, standbys=_names(rule)
                )
                if rule is not None:
                    await server.ensure_roles()
            case Stop(immediate=immediate, hands_over=hands_over):
                await server.stop(immediate, hands_over)
            case Follow(upstream, _, called):
                source = self._upstream(upstream)
                await server.follow(called or label, placeholder_names(), source)
            case Seal() | CatchUp() | ReadWalEnd() | CompleteWal():
                return await self._vote(effect)
            case RepairWal(source, start, until):
                await server.repair_wal(self._upstream(source), start, until)
            case Promote(term=term, standbys=standbys, sent_lsn=sent, accepts_loss=accepts_loss):
                names = placeholder_names()
                return await server.promote(
                    term,
                    names,
                    standbys,
                    sent,
                    accepts_loss,
                    logical_slots=effect.logical_slots,
                    missing_wal=effect.missing_wal,
                )
            case AdmitClients():
                await server.admit()
            case ApplySyncSet(sync_set=rule, checkpoint=checkpoint, all_walsenders=every):
                names = synchronous_standby_names(rule)
                await server.apply_names(names, checkpoint, every, _names(rule))
            case _:
                return await self._replace_data(effect)
        return None

    async def _replace_data(self, effect: DataEffect) -> Result:
        server = self._server
        match effect:
            case Initdb():
                return Created(await server.initdb())
            case PrepareRewind(source=source, lost_from=lost_from):
                await server.prepare_rewind(self._upstream(source), lost_from)
            case Rewind(source=source):
                return Rewound(await server.rewind(self._upstream(source)))
            case BeginRepair(source=source, basebackup=basebackup, may_be_only_copy=is_only):
                await server.begin_repair(
                    self._upstream(source), basebackup=basebackup, may_be_only_copy=is_only
                )
            case Clone(term=term, backup_of=system_id) if system_id:
                await server.restore_backup(system_id, term)
            case Clone(source=source, basebackup=basebackup):
                await server.clone(
                    self._upstream(source),
                    self._clone_source(effect),
                    basebackup,
                    may_be_only_copy=effect.may_be_only_copy,
                )
            case SetAside(restore=restore, install=install):
                await server.set_aside(restore, install)
        return None

    async def _vote(self, effect: Seal | CatchUp | ReadWalEnd | CompleteWal) -> Sealed:
        """Stop the WAL from growing, and return the end of WAL."""
        server = self._server
        names = placeholder_names()
        match effect:
            case Seal(round_, read_archive):
                return await server.seal(round_, names, read_archive)
            case ReadWalEnd(round_):
                return await server.read_wal_end(round_)
            case CatchUp(round=round_, source=source, until=until, later_timeline=later):
                return await server.catch_up(round_, names, self._upstream(source), until, later)
            case CompleteWal(round=round_, source=source, until=until):
                return await server.complete_wal(round_, names, self._upstream(source), until)

    async def _run_upgrade_step(self, effect: UpgradeEffect) -> None:
        result = None
        failure = ""
        try:
            result = await self._upgrade_step(effect)
        except Exception as error:
            if not isinstance(error, Refused | Unavailable):
                log.exception("%s failed", type(effect).__name__)
            failure = str(error) or repr(error)
        observes = isinstance(effect, InstallUpgrade | RevertUpgrade)
        postgres = await self._server.observe() if observes else None
        self._post(UpgradeEnded(effect, failure, result, postgres))

    async def _upgrade_step(self, effect: UpgradeEffect) -> Upgraded | Installed | None:
        steps = self._upgrades
        match effect:
            case PrepareUpgrade(upgrade):
                await steps.prepare(upgrade)
            case DrainConsumers():
                await steps.drain()
            case RunUpgrade(upgrade):
                return await steps.run(upgrade)
            case CopyUpgrade(upgrade, source):
                await steps.copy(upgrade, self._upstream(source))
            case InstallUpgrade(upgrade, keep=keep, is_optional=is_optional):
                return Installed(await steps.install(upgrade, keep, is_optional=is_optional))
            case ConcludeUpgrade(upgrade):
                await steps.conclude(upgrade)
            case RemoveOldVersion(upgrade):
                await steps.remove_old(upgrade)
            case RevertUpgrade():
                await steps.revert()
        return None

    def _primary(self) -> Upstream | None:
        """Return the serving member with the highest term: dead primaries' records remain."""
        terms = {
            record.register.term: record.incarnation
            for record in self._records().values()
            if record.serving and record.register is not None
        }
        return self._upstream(terms[max(terms)]) if terms else None

    def _clone_source(self, effect: PrepareClone | Clone) -> Donor | None:
        """Return the standby to clone instead of the primary; None to clone the primary."""
        if effect.donor in (None, effect.source):
            return None
        return Donor(self._upstream(effect.donor), effect.term)

    def _upstream(self, member: Incarnation) -> Upstream:
        if member == REMOTE:
            return self._server.followed()
        record = self._records().get(member.name)
        if record is None or not record.host:
            raise Unavailable("peer", f"the address of {member.name} is not known yet")
        return Upstream(
            name=member.name,
            host=record.host,
            port=record.port,
            api_url=record.api_url,
            has_logical_slots=bool(record.logical_slots),
        )

    async def _update_slots(self, effect: Slots) -> None:
        try:
            cascading = dict(effect.cascading)
            primary = self._primary()
            await self._server.keep_slots(effect.members, effect.downstreams, cascading, primary)
        except Exception as error:
            log.warning("could not update the members' replication slots: %s", error)
            _report_if_bug(effect, error)

    async def _end_walsender(self, effect: EndWalsender) -> None:
        try:
            await self._server.end_walsender(effect.member, effect.pid, effect.flush_lsn)
        except Exception as error:
            log.warning("could not end the stale walsender of %s: %s", effect.member, error)
            _report_if_bug(effect, error)

    async def _set_deadline(self, effect: Deadline) -> None:
        asked_at = self._clock.now()
        try:
            await self._server.set_deadline(effect.at, effect.grace, effect.slack)
            self._post(DeadlineConfirmed(at=effect.at, asked_at=asked_at, slack=effect.slack))
        except Exception as error:
            _report_if_bug(effect, error)
            self._warn_if_running(
                f"could not extend the primary's lease, so it may be stopped soon: {error}"
            )

    async def _suspend(self, effect: Suspend) -> None:
        try:
            if await self._server.suspend_at(effect.at):
                self._post(SuspendConfirmed(effect))
        except Exception as error:
            _report_if_bug(effect, error)
            self._warn_if_running(f"could not renew the primary's short lease: {error}")

    def _warn_if_running(self, message: str) -> None:
        """Warn, unless the server has just exited: then a refused renewal does no harm."""
        _, postmaster = self._server.processes()
        if postmaster is not None:
            log.warning("%s", message)

    async def _run_script(self, effect: RunScript | KillScript) -> None:
        """Run a script and report its end. KillScript only replaces the script's task."""
        if isinstance(effect, RunScript):
            self._post(ScriptEnded(effect, await self._server.run_script(effect.command)))

    async def _find_losses(self, effect: FindLosses) -> None:
        try:
            name = effect.candidate
            candidate = self._upstream(self._records()[name].incarnation) if name else None
            self._post(await self._server.find_losses(effect, candidate))
        except Exception as error:
            log.exception("could not check what a switchover would destroy")
            failure = repr(error) if effect.candidate else ""
            self._post(LossesFound(effect=effect, failure=failure, has_unlogged=None))

    async def _probe(self, effect: Probe) -> None:
        asked_at = self._clock.now()
        record = self._records().get(effect.name)
        answer = Answer.SILENT
        try:
            if record is not None and record.host:
                answer = await self._server.probe(record.host, record.port)
        except Exception as error:
            log.warning("could not probe %s: %s", effect.name, error)
            _report_if_bug(effect, error)
        refused = answer is Answer.REFUSED
        self._post(
            Probed(
                name=effect.name,
                answered=answer is Answer.ANSWERED,
                refused=refused,
                asked_at=asked_at,
            )
        )


def spawn(
    tasks: set[asyncio.Task[None]],
    work: CoroutineType[Any, Any, None],
    *,
    hangs_after: float = HANGS_AFTER_S,
) -> None:
    """Run `work` with `start_task`, and keep the task in `tasks` until it ends."""
    task = start_task(_task_name(work), work, hangs_after=hangs_after)
    tasks.add(task)
    task.add_done_callback(tasks.discard)


def _task_name(work: CoroutineType[Any, Any, None]) -> str:
    return f"the task {work.__qualname__}"


def _names(sync_set: SyncSet | None) -> tuple[str, ...]:
    return () if sync_set is None else tuple(member.name for member in sync_set.members)
