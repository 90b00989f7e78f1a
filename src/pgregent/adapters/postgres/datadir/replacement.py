"""Replaces a member's data directory, and cleans up afterwards.

The old directory is kept until the new one has proved to work. The member that was cloned keeps the
WAL that the clone needs next.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.atomic_files import Files
from pgregent.adapters.postgres.datadir import clone, initdb, restore_without_primary, swap
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.ports.postgres import Original, Upstream

UNUSED_AFTER = 60.0
"""Seconds for which the source keeps WAL for a complete clone that is not in use yet."""


class Replacement:
    """`on_set_aside` receives the new path of an old data directory, and its size in bytes."""

    def __init__(self, files: Files, on_set_aside: Callable[[Path, int], None]) -> None:
        self._files, self._on_set_aside = files, on_set_aside
        self._one = asyncio.Lock()
        self._is_proved = False
        self._background: set[asyncio.Task[None]] = set()
        self._wal_kept: sql.Connection | None = None
        """The connection to the newest clone's source. While it is open, the source keeps the WAL
        that the clone needs next."""

    async def create(self, config: ServerConfig) -> str:
        """Create a new cluster's data directory, and return its system identifier."""
        async with self._one:
            system_id, aside = await initdb.initdb(config, self._files)
        self._replaced(config, aside)
        return system_id

    async def copy(
        self, config: ServerConfig, source: Upstream, of: Original | None, *, reuse: bool = True
    ) -> None:
        """Create a clone that can follow `source` next to the data directory, whose server may be
        running. With `reuse`, an earlier clone is used if possible."""
        async with self._one:
            if not reuse:
                await asyncio.to_thread(clone.reject, config)
            await self._copy(config, source, of)

    async def clone(
        self,
        config: ServerConfig,
        source: Upstream,
        of: Original | None,
        stop_others: Callable[[], Awaitable[object]],
    ) -> None:
        """Replace the data directory with a clone that can follow `source`. `stop_unmanaged` stops
        a server that was started in it manually."""
        async with self._one:
            await stop_others()
            await self._copy(config, source, of)
            await stop_others()
            aside = await self._files(swap.swap, config)
        self._replaced(config, aside)

    async def restore_backup(self, config: ServerConfig, system_id: str, newest: int) -> None:
        """Restore a backup for a member that has no data; see `restore_without_primary`."""
        async with self._one:
            swap.check_replaceable(config)
            await restore_without_primary.restore(config, system_id, newest)
            aside = await self._files(swap.swap, config)
        self._replaced(config, aside)

    async def works(self, config: ServerConfig) -> None:
        """Record that the server follows its upstream, and remove all old directories but one."""
        if not self._is_proved:
            self._is_proved = True
            await self.close()
            self._begin(asyncio.to_thread(swap.keep_newest_aside, config))

    async def close(self) -> None:
        """Close the connection to the newest clone's source, which releases its WAL."""
        conn, self._wal_kept = self._wal_kept, None
        if conn is not None:
            await sql.close(conn)

    async def _copy(self, config: ServerConfig, source: Upstream, of: Original | None) -> None:
        swap.check_replaceable(config)
        keeps_wal = await clone.ensure(config, source, of)
        if keeps_wal is not None:
            await self.close()
            self._wal_kept = keeps_wal
            self._begin(self._end_unused(config, keeps_wal))

    async def _end_unused(self, config: ServerConfig, keeps_wal: sql.Connection) -> None:
        """Let the source remove the WAL for a clone that the core no longer needs. If the core uses
        the clone later after all, `clone.ensure` checks that the source still has the WAL."""
        await asyncio.sleep(UNUSED_AFTER)
        async with self._one:
            unused = await asyncio.to_thread(clone.complete, config) is not None
            if unused and self._wal_kept is keeps_wal:
                await self.close()

    def _replaced(self, config: ServerConfig, aside: Path | None) -> None:
        self._is_proved = False
        if aside is not None:
            self._begin(self._tell_of(config, aside))

    async def _tell_of(self, config: ServerConfig, aside: Path) -> None:
        size = await asyncio.to_thread(swap.measure_aside, config, aside)
        self._on_set_aside(aside, size)

    def _begin(self, work: Coroutine[None, None, None]) -> None:
        """Start work that may take minutes, without waiting for it."""
        task = asyncio.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)
