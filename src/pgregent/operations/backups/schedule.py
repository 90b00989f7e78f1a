"""Runs the backups and tests of `pgregent.backup` while this member is the primary.

What is due follows from the backups that each repository has. So a new primary repeats no backup,
and makes up for a missed or lost one, although the members share no state about the schedule.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass, replace
from functools import partial

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import EXPECTED_ERRORS, Work, WorkPlan
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused
from pgregent.core.types.backup_status import BackupWork
from pgregent.member.api.node import Node, is_silent
from pgregent.member.config.sections.backup import BackupSchedule
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.backups.endpoints import SignedBackup
from pgregent.operations.backups.messages import BackupTest, VerifyBackup
from pgregent.operations.backups.service import BackupService
from pgregent.postgres.pgbackrest.decisions.stanzas import TYPES
from pgregent.postgres.pgbackrest.stanza import read_own_stanza, uses_pgbackrest
from pgregent.postgres.system.own_thread import in_own_loop

_CHECK_S = 5.0
_EXCHANGE_S = 300.0
_PAUSES = Backoff(first=15.0, limit=3600.0)
DueTimes = Mapping[str, float]


@dataclass(slots=True, kw_only=True)
class _Duty:
    """The backups or their tests. `do` returns the Unix time at which it wants another call."""

    work: Work
    keys: tuple[str, ...]
    do: Callable[[DueTimes], Awaitable[float]]
    report: Callable[[str], None]
    situation: object = None

    async def take_turn(self, due: DueTimes) -> None:
        try:
            next_at = await self.do(due)
        except EXPECTED_ERRORS as error:
            self.report(str(error))
            raise
        self.report("")
        self.work.make_due(after=next_at - time.time())


def _plan(name: str) -> WorkPlan:
    """Return a plan without a time limit. `doctor` reports a backup that fails or is overdue."""
    return WorkPlan(
        name=name, time_limit=math.inf, backoff=_PAUSES, report_after=0.0, has_own_finding=True
    )


@dataclass(slots=True)
class BackupScheduler:
    node: Node
    server: LocalServer
    jobs: SignedBackup
    schedule: Callable[[], BackupSchedule]
    _was_primary: bool = True

    @property
    def _service(self) -> BackupService:
        return self.jobs.service

    def start(self, runner: Runner) -> None:
        backups = _Duty(
            work=runner.add(_plan("taking the scheduled backup")),
            keys=TYPES,
            do=self._service.runs.take_due,
            report=self._report_backup,
        )
        tests = _Duty(
            work=runner.add(_plan("running the scheduled backup test")),
            keys=("test",),
            do=self._test,
            report=self._report_test,
        )
        clean_up = runner.add(
            WorkPlan(name="removing an interrupted backup test", time_limit=math.inf)
        )
        clean_up.start(self._service.remove_leftovers)

        async def look() -> None:
            self._cancel_tests_after_promotion()
            self._start_if_due(backups)
            self._start_if_due(tests)
            if clean_up.has_failed:
                clean_up.start(self._service.remove_leftovers)

        runner.repeat(
            WorkPlan(name="following the backups' schedule", interval=_CHECK_S, delay=_CHECK_S),
            look,
        )
        name = "exchanging the results of backup tests"
        plan = WorkPlan(name=name, interval=_EXCHANGE_S, delay=_CHECK_S, time_limit=_EXCHANGE_S)
        runner.repeat(plan, self._exchange)
        for cancel in (
            backups.work.cancel,
            tests.work.cancel,
            clean_up.cancel,
            self.jobs.cancel_tests,
        ):
            runner.at_end(cancel)

    def _start_if_due(self, duty: _Duty) -> None:
        """Start a turn that is due, also because PostgreSQL or the usable backups have changed."""
        if duty.work.is_running:
            return
        due = {k: at for k, at in self.schedule().due_times(time.time()).items() if k in duty.keys}
        if self.server.config.rehearsal is not None:
            due = {}
        if not due:
            duty.report("")
        if not due or not self.node.serving:
            duty.situation = None
            duty.work.forget_failures()
            return
        command = self.server.config.parameters.get("archive_command")
        usable = [one.last_backup for one in self.node.backups.repositories]
        situation = (due, command, self.node.state.process.started_at, usable)
        if situation != duty.situation:
            duty.situation = situation
            duty.work.forget_failures()
            duty.work.make_due()
        duty.work.start_if_due(duty.take_turn, due)

    def _report_backup(self, error: str) -> None:
        self._set_work(replace(self.node.backups.work, backup_error=error))

    def _report_test(self, error: str) -> None:
        self._set_work(replace(self.node.backups.work, test_error=error))

    def _set_work(self, work: BackupWork) -> None:
        self.node.backups = replace(self.node.backups, work=work)

    async def _test(self, due: DueTimes) -> float:
        last = (await self._service.exchange_results()).last
        if last is not None and last.finished_at >= due["test"]:
            return math.inf
        system_id = self._service.system_id
        read = partial(read_own_stanza, self.server.config, system_id)
        if not (await in_own_loop(self.server.config.data_dir, read)).backups_of(system_id):
            return time.time() + _PAUSES.first  # `doctor` reports that as no_backup.
        name, work = self._test_on_a_member()
        began = time.time()
        test = asyncio.create_task(work)
        try:
            while not (await asyncio.wait({test}, timeout=_PAUSES.limit))[0]:
                if self.schedule().due_times(time.time()).get("test", 0.0) > began:
                    self._report_test(f"the previous one is still running on {name}")
            test.result()
        finally:
            test.cancel()
        return math.inf

    def _test_on_a_member(self) -> tuple[str, Coroutine[None, None, BackupTest]]:
        """Return a standby's name and its test; the primary's if it is alone. Raises Refused."""
        peers = self.node.peer_records
        if not self.node.state.peers:
            return self.node.state.me.name, self._service.test(lambda _: None)
        if not (standbys := [peer for peer in peers if not is_silent(self.node.state, peer)]):
            raise Refused("no standby answers")
        tester = max(standbys, key=lambda peer: peer.incarnation.name)
        return tester.incarnation.name, self._service.run_on(tester.api_url, VerifyBackup)

    def _cancel_tests_after_promotion(self) -> None:
        state = self.node.state
        if state.is_primary and not self._was_primary:
            self.jobs.cancel_tests()
        self._was_primary = state.is_primary or state.register is None

    async def _exchange(self) -> None:
        """Fetch what other members know of backups."""
        if uses_pgbackrest(self.server.config):
            try:
                await self._service.exchange_results()
            finally:
                await self._service.fetch_directories()
