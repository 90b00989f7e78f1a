"""An agent's work on backups: it lists, takes and tests them, for a command or the schedule.

Lists and tests need most of the code of a restore. Their first use imports it, in a thread.
"""

import asyncio
import importlib
import logging
import os
import time
from contextlib import suppress
from functools import partial

from pgregent.common.client.client import Client
from pgregent.common.messages.request import Request
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.api.node import Node, is_silent, primary_record
from pgregent.member.server.archive.flush import archive_all
from pgregent.member.server.datadir.recovery import Progress
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.backups.messages import (
    ArchivedWal,
    ArchiveForTest,
    BackupJob,
    BackupList,
    BackupTest,
    BackupTests,
    ExchangeTests,
    FetchDirectories,
    FetchTicket,
)
from pgregent.operations.backups.ownership.guard import ArchiveGuard
from pgregent.operations.backups.restore.workspace import directory_of_test
from pgregent.operations.backups.results import add_tests
from pgregent.operations.backups.runs import BackupRuns
from pgregent.operations.jobs.messages import JobState
from pgregent.postgres.instance import Instance
from pgregent.postgres.pgbackrest.mounts import add_directories, seen_directories
from pgregent.postgres.pgbackrest.stanza import require_call
from pgregent.postgres.queries.status import observe
from pgregent.postgres.system.own_thread import in_own_loop

log = logging.getLogger("pgregent")


class BackupService:
    """Methods raise Refused and Unavailable."""

    def __init__(
        self,
        node: Node,
        server: LocalServer,
        client: Client,
        guard: ArchiveGuard,
    ) -> None:
        self._guard = guard
        self._node = node
        self._server = server
        self._client = client
        self._saving = asyncio.Lock()
        self._copy = asyncio.Lock()
        self.runs = BackupRuns(node, server, self._before_writing, guard.unwritten_record)

    @property
    def system_id(self) -> str:
        return self._node.state.register.system_id if self._node.state.register else ""

    async def run_on[T](self, api_url: str, kind: type[BackupJob[JobState[T]]]) -> T:
        """Run a job on another agent, and return its result."""
        request = kind(ticket=(await self._ask(api_url, FetchTicket())).ticket)
        while True:
            state = await self._ask(api_url, request)
            if state.result is not None:
                return state.result

    async def _ask[T](self, api_url: str, request: Request[T]) -> T:
        try:
            return await self._client.ask(f"at {api_url}", api_url, request)
        except Refused as refused:
            raise Unavailable("peer", f"the agent {refused}") from None

    async def exchange_results(self) -> BackupTests:
        """Exchange the results of tests with all agents that answer, and return the newest."""
        known = await self.save_tests(BackupTests())
        for peer in self._node.peer_records:
            if not is_silent(self._node.state, peer):
                with suppress(Unavailable):
                    request = ExchangeTests(last=known.last, last_success=known.last_success)
                    known = await self.save_tests(await self._ask(peer.api_url, request))
        return known

    async def fetch_directories(self) -> None:
        """Save where the others have seen the stanza: this host may never have had the mount."""
        found: list[str] = []
        for peer in self._node.peer_records:
            if not is_silent(self._node.state, peer):
                with suppress(Unavailable):
                    found += (await self._ask(peer.api_url, FetchDirectories())).directories
        await asyncio.to_thread(add_directories, self._server.config, found)

    async def seen_directories(self) -> list[str]:
        return await asyncio.to_thread(seen_directories, self._server.config)

    async def save_tests(self, new: BackupTests) -> BackupTests:
        """Add these results to the saved ones, and return the newest."""
        async with self._saving:
            return await asyncio.to_thread(add_tests, self._server.config, self.system_id, new)

    async def list_backups(self, progress: Progress) -> BackupList:
        await asyncio.to_thread(importlib.import_module, "pgregent.operations.backups.inventory")
        from pgregent.operations.backups.inventory import list_backups

        config = self._server.config
        is_primary = self._node.serving
        work = partial(list_backups, config, self.system_id, progress, is_primary=is_primary)
        return await in_own_loop(config.data_dir, work)

    async def _before_writing(self) -> None:
        await self.fetch_directories()
        await self._guard.require_own()

    async def archive(self, progress: Progress) -> ArchivedWal:
        config = self._server.config
        if not self._node.serving:
            raise Refused(f"{config.name} is not a running primary", "not_primary")
        async with config.local_session() as conn:
            lsn = (await observe(conn, timeout=time_limit(5.0))).insert_lsn
        work = partial(archive_all, config, progress, checkpoint=False)
        return ArchivedWal(lsn=lsn, failure=await in_own_loop(config.data_dir, work))

    async def test(self, progress: Progress) -> BackupTest:
        """Test the backups, and tell the other agents the result."""
        require_call(self._server.config)
        if self._copy.locked():
            raise Refused(f"another backup test is in progress on {self._server.config.name}")
        async with self._copy:
            test = await self._server.backup_test.run(partial(self._test, progress))
        await self.save_tests(BackupTests(last=test))
        await self.exchange_results()
        return test

    async def _test(self, progress: Progress) -> BackupTest:
        await asyncio.to_thread(importlib.import_module, "pgregent.operations.backups.verify")
        from pgregent.operations.backups.verify import verify_backup

        config = self._server.config
        own = self.system_id
        primary = primary_record(self._node.state)
        progress("waiting for the primary to archive its newest WAL")
        archived = await (
            self.run_on(primary.api_url, ArchiveForTest) if primary else self.archive(progress)
        )
        try:
            if archived.failure:
                raise Refused(f"the archive lacks the newest WAL: {archived.failure}")
            work = partial(verify_backup, config, own, archived.lsn, progress)
            test = await in_own_loop(config.data_dir, work)
        except (Refused, Unavailable, OSError) as error:
            log.warning("the backup test failed: %s", error)
            return BackupTest(
                system_id=own, member=config.name, finished_at=time.time(), failure=str(error)
            )
        log.info("the backup %s has passed its test", test.backup)
        return test

    async def remove_leftovers(self) -> None:
        """Remove the copy of a test during which the previous agent ended."""
        config = self._server.config
        async with self._copy:
            await in_own_loop(config.data_dir, partial(_remove_any_copy, config))


async def _remove_any_copy(instance: Instance) -> None:
    """Remove the copy that a backup test has left, if there is one. Blocks."""
    if os.path.exists(directory_of_test(instance)):
        await asyncio.to_thread(importlib.import_module, "pgregent.operations.backups.verify")
        from pgregent.operations.backups.verify import remove_copy

        await remove_copy(instance)
