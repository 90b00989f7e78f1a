"""Creates, rewinds and replaces the data directory, and chooses the programs for it."""

import logging
from functools import partial

from pgregent.common.ports.postgres import Donor, Upstream
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import REWIND_NOT_BEGUN
from pgregent.core.types.register import Restore
from pgregent.member.server.actions.lifecycle import ServerLifecycle
from pgregent.member.server.conf import post_bootstrap
from pgregent.member.server.datadir import buffercache, diverged_wal, roles, source_version
from pgregent.member.server.server_config import ServerConfig

log = logging.getLogger("pgregent")


class DataActions(ServerLifecycle):
    """An action that changes the data first stops a server that runs without the guard."""

    async def initdb(self) -> str:
        return await self._replacement.create(self.config)

    async def ensure_roles(self) -> None:
        await roles.create_if_requested(self.config)
        await post_bootstrap.run_if_due(self.config)
        await buffercache.create_if_requested(self.config)

    async def prepare_rewind(self, source: Upstream, lost_from: int = 0) -> None:
        await self._supervisor.stop_unguarded()
        await self.storage.require_for_start()
        # This comes first, because it restores the WAL that only the archive has.
        await self._rewinder.prepare(self.config, source)
        if (rehearsal := self.config.rehearsal) and rehearsal.discards_wal:
            return
        if lost_from and (kept := await self._files(diverged_wal.save, self.config, lost_from)):
            size = sum(segment.stat().st_size for segment in kept.iterdir())
            self._hooks.on_set_aside(kept, size)

    async def rewind(self, source: Upstream) -> int:
        try:
            await self._supervisor.stop_unguarded()
            await self.storage.require_for_start()
        except (Refused, Unavailable) as error:
            raise Refused(str(error), REWIND_NOT_BEGUN) from error
        self._archiving.forget_data()
        return await self._rewinder.rewind(self.config, source)

    async def prepare_clone(
        self, source: Upstream, donor: Donor | None = None, basebackup: bool = False
    ) -> None:
        config = await self._clone_config(source, basebackup)
        async with self.backup_test.excluded():
            await self._replacement.prepare_clone(config, source, donor, reuse=not basebackup)

    async def clone(
        self,
        source: Upstream,
        donor: Donor | None = None,
        basebackup: bool = False,
        *,
        may_be_only_copy: bool = False,
    ) -> None:
        config = await self._clone_config(source, basebackup)
        stop = self._supervisor.stop_unguarded
        self._archiving.forget_data()
        async with self.backup_test.excluded():
            await self._replacement.replace_with_clone(
                config,
                source,
                donor,
                stop,
                basebackup=basebackup,
                may_be_only_copy=may_be_only_copy,
            )
        self.storage.forget()

    async def begin_repair(
        self, source: Upstream, *, basebackup: bool = False, may_be_only_copy: bool = False
    ) -> None:
        await self._supervisor.stop_unguarded()
        self._archiving.forget_data()
        async with self.backup_test.excluded():
            await self._replacement.begin_repair(
                self.config, source, basebackup=basebackup, may_be_only_copy=may_be_only_copy
            )
        self.storage.forget()

    async def restore_backup(self, system_id: str, newest: int) -> None:
        async with self.backup_test.excluded():
            await self._replacement.restore_backup(self.config, system_id, newest)

    async def set_aside(self, restore: Restore, install: bool) -> None:
        await self._supervisor.stop_unguarded()
        self._archiving.forget_data()
        self._observer.primary_flush_lsn = self._observer.upstream_lsn = 0
        old = self.config
        move = partial(self._hooks.cut_over, old, restore, install)
        if (
            install
            and (bin_dir := await self._files(self._hooks.restored_bin_dir, old)) != old.bin_dir
        ):
            # This comes first: the core would set aside restored data that it cannot recognize.
            log.info("using %s, which has the major version of the restored data", bin_dir)
            self._switch_programs(bin_dir, await self._unknown_to(bin_dir))
        await self._replacement.set_aside(self.config, move)
        self.storage.forget()

    async def _clone_config(self, source: Upstream, basebackup: bool) -> ServerConfig:
        if (bin_dir := await source_version.other_bin_dir(self.config, source)) is not None:
            log.info("using %s, which has the major version of %s", bin_dir, source.name)
            await self.use_bin_dir(bin_dir)
        return self.config.with_replica_methods(()) if basebackup else self.config
