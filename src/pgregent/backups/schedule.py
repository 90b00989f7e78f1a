"""Runs the backups and tests of `pgregent.backup` while this member is the primary.

What is due follows from the backups that each repository has. So a new primary repeats no backup,
and makes up for a missed or lost one, although the members share no state about the schedule.
"""

import asyncio
import logging
import math
import time
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from pgregent.adapters.postgres.own_thread import in_own_loop
from pgregent.adapters.postgres.server import LocalServer
from pgregent.api.node import Node, is_silent
from pgregent.backups.decisions.stanzas import TYPES
from pgregent.backups.endpoints import SignedBackup
from pgregent.backups.messages import BackupTest, VerifyBackup
from pgregent.backups.repositories.stanza import read_own_stanza, uses_pgbackrest
from pgregent.backups.service import BackupService
from pgregent.config.sections.backup import BackupSchedule
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.backup_status import BackupWork

log = logging.getLogger("pgregent")

_CHECK_S = 5.0
_EXCHANGE_S = 300.0
_FIRST_RETRY_S = 15.0
_LAST_RETRY_S = 3600.0
DueTimes = Mapping[str, float]


@dataclass(frozen=True, slots=True)
class BackupScheduler:
    node: Node
    server: LocalServer
    jobs: SignedBackup
    schedule: Callable[[], BackupSchedule]

    @property
    def _service(self) -> BackupService:
        return self.jobs.service

    async def run(self) -> None:
        runs = self._service.runs
        try:
            await asyncio.gather(
                self._repeat("backup", TYPES, runs.take_due, self._report_backup),
                self._repeat("backup test", ("test",), self._test, self._report_test),
                self._supervise_tests(),
            )
        finally:
            self.jobs.cancel_tests()

    async def _repeat(
        self,
        name: str,
        keys: tuple[str, ...],
        work: Callable[[DueTimes], Awaitable[float]],
        report: Callable[[str], None],
    ) -> None:
        """Call `work` when a job becomes due, or PostgreSQL or the usable backups have changed, and
        until it succeeds. It returns the Unix time at which it wants another call."""
        seen = None
        next_at = 0.0
        delay = _FIRST_RETRY_S
        while True:
            await asyncio.sleep(_CHECK_S)
            due = {k: at for k, at in self.schedule().due_times(time.time()).items() if k in keys}
            if not due:
                report("")
            if not due or not self.node.serving:
                seen = None
                continue
            command = self.server.config.parameters.get("archive_command")
            usable = [one.last_backup for one in self.node.backups.repositories]
            if (situation := (due, command, self.node.state.process.started_at, usable)) != seen:
                seen = situation
                next_at = 0.0
                delay = _FIRST_RETRY_S
            if time.monotonic() < next_at:
                continue
            try:
                next_at = await work(due) - time.time() + time.monotonic()
                report("")
            except (Refused, Unavailable, OSError) as error:
                log.warning(
                    "the scheduled %s failed, and is retried in %d s: %s", name, delay, error
                )
                report(str(error))
                next_at = time.monotonic() + delay
                delay = min(2 * delay, _LAST_RETRY_S)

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
            return time.time() + _FIRST_RETRY_S  # `doctor` reports that as no_backup.
        name, work = self._test_on_a_member()
        began = time.time()
        test = asyncio.create_task(work)
        try:
            while not (await asyncio.wait({test}, timeout=_LAST_RETRY_S))[0]:
                if self.schedule().due_times(time.time()).get("test", 0.0) > began:
                    self._report_test(f"the previous one is still running on {name}")
            test.result()
        finally:
            test.cancel()
        return math.inf

    def _test_on_a_member(self) -> tuple[str, Coroutine[None, None, BackupTest]]:
        """The primary tests its own backups only if it is the only member. Raises Refused."""
        peers = self.node.peer_records
        if not self.node.state.peers:
            return self.node.state.me.name, self._service.test(lambda _: None)
        if not (standbys := [peer for peer in peers if not is_silent(self.node.state, peer)]):
            raise Refused("no standby answers")
        tester = max(standbys, key=lambda peer: peer.incarnation.name)
        return tester.incarnation.name, self._service.run_on(tester.api_url, VerifyBackup)

    async def _supervise_tests(self) -> None:
        """End a test when its standby is promoted, and fetch what other members know of backups."""
        try:
            await self._service.remove_leftovers()
        except (Refused, Unavailable, OSError) as error:
            log.warning("could not remove the copy of an interrupted backup test: %s", error)
        was_primary = True
        exchange_at = 0.0
        while True:
            if self.node.state.is_primary and not was_primary:
                self.jobs.cancel_tests()
            was_primary = self.node.state.is_primary or self.node.state.register is None
            await asyncio.sleep(_CHECK_S)
            if time.monotonic() >= exchange_at and uses_pgbackrest(self.server.config):
                exchange_at = time.monotonic() + _EXCHANGE_S
                with suppress(Refused):
                    await self._service.exchange_results()
                await self._service.fetch_directories()
