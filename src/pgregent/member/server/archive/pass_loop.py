"""Repeats the passes over the archive in a session of their own, as long as one postmaster runs."""

import asyncio
from collections.abc import Callable

from pgregent.common.periodic.work import Work
from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.archive import saved_state, standby_slot
from pgregent.member.server.archive.passes import Passes
from pgregent.member.server.archive.stopped_server import LastRun
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.process import archiver
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import archive as archive_queries


class PassLoop:
    """The owner keeps `config` and `upstream` up to date."""

    def __init__(
        self,
        observer: Observer,
        files: FileRunner,
        config: ServerConfig,
        last_run: LastRun,
        awaits_former_archiver: Callable[[], bool],
    ) -> None:
        self._observer = observer
        self.config = config
        self.upstream: Upstream | None = None
        self.passes = Passes(files, last_run, self._wake_archiver, awaits_former_archiver)
        self._conn: sql.Connection | None = None

    async def run(self, delay: float, work: Work) -> None:
        """Run until cancelled, or until archive_mode is off, which only a restart can change."""
        try:
            await asyncio.sleep(delay)
            while True:
                with work.attempt():  # If the loop ended, the slot would keep WAL forever.
                    if await self._connect_and_run_pass() == "off":
                        return
                await asyncio.sleep(work.pause_left or self.passes.pause)
        finally:
            await self._disconnect()
            await self.passes.close()

    async def _connect_and_run_pass(self) -> str:
        config = self.config
        try:
            if self._conn is None:
                self._conn = await sql.connect(
                    config.local, config.superuser, timeout=2.0, superuser=True
                )
            mode = await self._run_pass(config, self._conn)
            if self._conn.info.dbname == sql.FALLBACK_DATABASE:
                await self._disconnect()  # A session in template1 blocks CREATE DATABASE.
        except Unavailable:
            await self._disconnect()
            raise
        return mode

    async def _run_pass(self, config: ServerConfig, conn: sql.Connection) -> str:
        """Run one pass, and return archive_mode."""
        status = await archive_queries.status(conn)
        restored = self._observer.restored_segment
        outcome = await self.passes.run(config, status, self.upstream, restored)
        if outcome.switches_segment:
            await archive_queries.switch_segment(conn, status.segment_size)
        try:
            if outcome.to_save is not None:
                await asyncio.to_thread(saved_state.write, config.state_dir, outcome.to_save)
        except Refused:
            # The disk may be full, and only the slot's advance frees it.
            await standby_slot.retain_wal(conn, config.slots, status, outcome.keep_from)
            raise
        await standby_slot.retain_wal(conn, config.slots, status, outcome.keep_from)
        return status.mode

    async def _disconnect(self) -> None:
        conn = self._conn
        self._conn = None
        await sql.close(conn)

    def _wake_archiver(self) -> None:
        if (postmaster := self._observer.postmaster) is not None:
            archiver.wake(postmaster)
