"""Replaces a member's data directory, and cleans up afterwards.

The old directory is kept until the new one has proved to work, and for ever if it may have lost
commits. The member that was cloned keeps the WAL that the clone needs next.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path

from pgregent.common.periodic.tasks import start_task
from pgregent.common.ports.postgres import Donor, Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import (
    clone,
    initdb,
    lost_commits,
    matching_programs,
    restore_without_primary,
    swap,
)
from pgregent.member.server.datadir.repair import directory as repaired
from pgregent.member.server.datadir.repair.steps import Repair
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories

UNUSED_AFTER = 60.0
"""Seconds for which the source keeps WAL for a complete clone that is not in use yet."""
REMOVAL_S = 6 * 3600.0
"""Seconds after which the removal of old data directories counts as hanging."""
_REMOVING = "removing old data directories"


class Replacement:
    """`on_set_aside` receives the new path of an old data directory, or of what a repair has kept
    of it, and its size in bytes. `use_programs` receives the programs for new data of another major
    version."""

    def __init__(
        self,
        files: FileRunner,
        on_set_aside: Callable[[Path, int], None],
        use_programs: Callable[[Path], Awaitable[None]],
    ) -> None:
        self._use_programs = use_programs
        self._files = files
        self._on_set_aside = on_set_aside
        self._repair = Repair(on_set_aside)
        self._lock = asyncio.Lock()
        self._removal_lock = asyncio.Lock()
        self._is_confirmed = False
        self._background: set[asyncio.Task[None]] = set()
        self._wal_holder: sql.Connection | None = None
        """The connection to the newest clone's source. While it is open, the source keeps the WAL
        that the clone needs next."""

    async def create(self, config: ServerConfig) -> str:
        """Create a new cluster's data directory, and return its system identifier."""
        async with self._lock:
            matching = await initdb.initdb(config, self._files)
            await self._swap(config)
            return str((await self._files(matching.control_data)).system_identifier)

    async def prepare_clone(
        self, config: ServerConfig, source: Upstream, original: Donor | None, *, reuse: bool = True
    ) -> None:
        """Create a clone that can follow `source` next to the data directory, whose server may be
        running. With `reuse`, an earlier clone is used if possible."""
        async with self._lock:
            if not reuse:
                await asyncio.to_thread(clone.invalidate, config)
            await self._ensure_clone(config, source, original)

    async def replace_with_clone(
        self,
        config: ServerConfig,
        source: Upstream,
        original: Donor | None,
        stop_unmanaged: Callable[[], Awaitable[object]],
        *,
        basebackup: bool = False,
        may_be_only_copy: bool = False,
    ) -> None:
        """Replace the data directory with a clone that can follow `source`. `stop_unmanaged` stops
        a server that was started in it manually. An unfinished repair in place is continued."""
        async with self._lock:
            await stop_unmanaged()
            if not repaired.is_unfinished(config):
                await self._ensure_clone(config, source, original)
            elif for_clone := await self._repair.resume(config, source, basebackup=basebackup):
                await self._ensure_clone(for_clone, source, original)
                await self._repair.end_after_clone(config)
            else:
                self._after_swap(config, None)
                return
            await stop_unmanaged()
            is_kept = await lost_commits.save_or_keep(
                config, source, self._on_set_aside, may_be_only_copy=may_be_only_copy
            )
            await self._swap(config, has_lost_commits=is_kept)

    async def begin_repair(
        self, config: ServerConfig, source: Upstream, *, basebackup: bool, may_be_only_copy: bool
    ) -> None:
        """Give up the stopped server's data, so that `replace_with_clone` overwrites it."""
        async with self._lock:
            swap.check_replaceable(config)
            await self._repair.begin(
                config, source, basebackup=basebackup, may_be_only_copy=may_be_only_copy
            )

    async def restore_backup(self, config: ServerConfig, system_id: str, newest: int) -> None:
        """Restore a backup for a member that has no data; see `restore_without_primary`."""
        async with self._lock:
            swap.check_replaceable(config)
            if repaired.is_unfinished(config):
                raise Refused("the repair in place can continue only once there is a primary")
            await restore_without_primary.restore(config, system_id, newest)
            await self._swap(config)

    async def set_aside(self, dirs: Directories, move: Callable[[], Path | None]) -> None:
        """Run `move`, which renames the data directory for a restore, and returns its new path."""
        async with self._lock:
            await self.close()
            aside = await self._files(move)
            if not repaired.is_unfinished(dirs):
                aside = await self._files(repaired.give_up, dirs) or aside
        self._after_swap(dirs, aside)

    async def confirm_working(self, dirs: Directories) -> None:
        """Record that the server follows its upstream, and remove all old directories but one."""
        if not self._is_confirmed:
            self._is_confirmed = True
            await self.close()
            self._start_task(_REMOVING, self._remove_older_asides(dirs), REMOVAL_S)

    async def close(self) -> None:
        """Close the connection to the newest clone's source, which releases its WAL."""
        conn = self._wal_holder
        self._wal_holder = None
        await sql.close(conn)

    async def _ensure_clone(
        self, config: ServerConfig, source: Upstream, original: Donor | None
    ) -> None:
        swap.check_replaceable(config)
        wal_holder = await clone.ensure(config, source, original)
        if wal_holder is not None:
            await self.close()
            self._wal_holder = wal_holder
            release = self._release_if_unused(config, wal_holder)
            self._start_task("releasing the WAL for an unused clone", release, math.inf)

    async def _release_if_unused(self, dirs: Directories, wal_holder: sql.Connection) -> None:
        """Let the source remove the WAL for a clone that the core no longer needs. If the core uses
        the clone later after all, `clone.ensure` checks that the source still has the WAL."""
        await asyncio.sleep(UNUSED_AFTER)
        async with self._lock:
            unused = await asyncio.to_thread(clone.completed_clone, dirs) is not None
            if unused and self._wal_holder is wal_holder:
                await self.close()

    async def _swap(self, config: ServerConfig, *, has_lost_commits: bool = False) -> None:
        """Move the new data into place. The programs change first, because the core would set aside
        data that it cannot recognize."""
        matching = await matching_programs.config_for_data(config, clone.new_data_dir(config))
        if matching is not config:
            await self._use_programs(matching.bin_dir)
        self._after_swap(config, await self._files(swap.swap, matching, has_lost_commits))

    def _after_swap(self, dirs: Directories, aside: Path | None) -> None:
        self._is_confirmed = False
        if aside is not None:
            self._start_task(_REMOVING, self._report_aside(dirs, aside), REMOVAL_S)

    async def _report_aside(self, dirs: Directories, aside: Path) -> None:
        async with self._removal_lock:
            size = await asyncio.to_thread(swap.prune_and_measure, dirs, aside)
        self._on_set_aside(aside, size)

    async def _remove_older_asides(self, dirs: Directories) -> None:
        async with self._removal_lock:
            await asyncio.to_thread(swap.remove_older_asides, dirs)

    def _start_task(self, name: str, work: Coroutine[None, None, None], limit: float) -> None:
        """Start work that may take minutes, without waiting for it."""
        task = start_task(name, work, hangs_after=limit)
        self._background.add(task)
        task.add_done_callback(self._background.discard)
