"""Begins, continues and completes a repair in place."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.atomic_files import file_errors, fsync_dir, make_dir
from pgregent.core.errors import Refused
from pgregent.member.server.archive import restore_command
from pgregent.member.server.conf import tls_files
from pgregent.member.server.conf.passfile import prepare_tools_login
from pgregent.member.server.datadir import (
    clone,
    own_files,
    replica_backup,
    replica_method,
    room,
    swap,
)
from pgregent.member.server.datadir.repair import (
    delta_restore,
    directory,
    own_wal,
    restored_tablespaces,
)
from pgregent.member.server.datadir.repair.backup_chooser import BackupChooser
from pgregent.member.server.datadir.repair.command_lock import command_lock, require_no_command
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby import upstream_host
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.pgbackrest.calls import IS_LOCKED
from pgregent.postgres.pgbackrest.command_line import is_restore
from pgregent.postgres.programs.tools import CommandFailed
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.system.postmaster import remove_stale_pid_file
from pgregent.postgres.wal.control_file import backup_start

REPOSITORY_ATTEMPTS = 8
"""How often a repair fails for an unreadable repository before it gives up the old files. That
takes about four minutes."""
UPDATE_RETRIES = 2
"""How often a failed update is repeated although the repository can be read afterwards. Each time,
pgBackRest reads all the old files again."""
_LOGIN_TIMEOUT_S = 10.0

log = logging.getLogger("pgregent")


class Repair:
    """`on_saved` receives each directory that a repair leaves behind, and its size in bytes: the
    diverged WAL, and the operator's files."""

    def __init__(self, on_saved: Callable[[Path, int], None]) -> None:
        self._on_saved = on_saved
        self._backups = BackupChooser()
        self._repository_failures = 0
        self._update_failures = 0

    async def begin(
        self, config: ServerConfig, source: Upstream, *, basebackup: bool, may_be_only_copy: bool
    ) -> None:
        """Take the stopped server's data directory away for a repair, if nothing is lost by that
        and the repair can be expected to work. Otherwise raise Refused or Unavailable, and leave
        the data as it is."""
        if not source.host:
            raise Refused(
                "cannot repair in place without a server to compare this member's WAL with: "
                "standby_cluster.host is not set"
            )
        source = await upstream_host.choose(config, source)
        await asyncio.to_thread(directory.check_disks, config)
        server = sql.Server(source.host, source.port)
        role = config.replication.for_replication()
        async with sql.session(server, role, timeout=_LOGIN_TIMEOUT_S, dbname="replication"):
            pass
        # The member is stopped already, so the repository is surveyed during the trials.
        survey = asyncio.create_task(_can_update(config, source, self._backups, basebackup))
        try:
            await own_files.require_startable(config)
            await _try_tablespaces(config, source)
            can_update = await survey
        finally:
            survey.cancel()
            await asyncio.gather(survey, return_exceptions=True)
        if not can_update:
            await room.check(config, source, replaced=tablespaces.real_data_dir(config))
        if kept := await own_wal.save_diverged(config, source, may_be_only_copy=may_be_only_copy):
            await self._report(kept)
        await asyncio.to_thread(tls_files.save, config)
        await asyncio.to_thread(remove_stale_pid_file, config.data_dir, config.state_dir)
        await asyncio.to_thread(directory.reserve_room, config, can_update=can_update)
        self._repository_failures = 0
        self._update_failures = 0
        # Not in a thread, which could do it after the core has cancelled the repair for a vote.
        directory.take_away(config, can_update=can_update)

    async def resume(
        self, config: ServerConfig, source: Upstream, *, basebackup: bool
    ) -> ServerConfig | None:
        """Update the old files, and put the data directory back. If no method can do that, remove
        the old files, and return the configuration for a clone. Raises Refused, Unavailable."""
        record = await asyncio.to_thread(directory.read_record, config)
        await asyncio.to_thread(directory.require_disks, config, record)
        await asyncio.to_thread(require_no_command, config)
        await asyncio.to_thread(directory.release_room, config)
        source = await upstream_host.choose(config, source)
        method = _updating_method(config)
        others = tuple(other for other in config.cloning.replica_methods if other != method)
        if method is not None and record.can_update and not basebackup:
            if (error := await _update(config, method, source, record, self._backups)) is None:
                await self._report(Path(record.own_files))
                await asyncio.to_thread(directory.put_back, config)
                return None
            is_only_method = config.cloning.replica_methods and not others
            if not isinstance(error, replica_backup.NoUsableBackup) and (
                is_only_method or await self._is_worth_repeating(config, method, error)
            ):
                raise error
            log.warning("could not update the files with %s, copying all: %s", method.name, error)
            # The command may have left processes that still write.
            await asyncio.to_thread(require_no_command, config)
        await room.check(config, source, replaced=directory.path(config))
        log.info("removing this member's old data, to make room for a clone of %s", source.name)
        await asyncio.to_thread(directory.empty, config, record)
        return config.with_replica_methods(others)

    async def end_after_clone(self, instance: Instance) -> None:
        """End a repair whose clone is complete. Raises Refused."""
        record = await asyncio.to_thread(directory.read_record, instance)
        await own_files.copy(instance, Path(record.own_files), clone.new_data_dir(instance))
        await self._report(Path(record.own_files))
        await asyncio.to_thread(directory.remove_emptied, instance)

    async def _report(self, kept: Path) -> None:
        with suppress(OSError):  # The operator may be removing the files.
            if kept.exists():
                self._on_saved(kept, await asyncio.to_thread(swap.size_of, kept))

    async def _is_worth_repeating(
        self, dirs: Directories, method: ReplicaMethod, error: Refused
    ) -> bool:
        """Whether the failure may be a short outage, which costs less than copying everything."""
        if not is_restore(method.command):
            return False
        if isinstance(error, CommandFailed) and error.exit_code == IS_LOCKED:
            return True  # Another restore runs on this host, however long that takes.
        try:
            await replica_backup.read_stanza(dirs, method)
        except Refused:
            self._repository_failures += 1
            return self._repository_failures <= REPOSITORY_ATTEMPTS
        self._update_failures += 1
        return self._update_failures <= UPDATE_RETRIES


def _updating_method(config: ServerConfig) -> ReplicaMethod | None:
    """Return the method that can update existing files: one of create_replica_methods, or else the
    pgBackRest that restore_command runs."""
    listed = (m for m in config.cloning.replica_methods if m.keep_data or is_restore(m.command))
    return next(listed, None) or delta_restore.method_of(config.restore_command)


async def _can_update(
    config: ServerConfig, source: Upstream, backups: BackupChooser, basebackup: bool
) -> bool:
    """Whether a method can be expected to update the files. Raises Refused if that is unknown."""
    if basebackup or (method := _updating_method(config)) is None:
        return False
    async with config.remote_session(source) as conn:
        status = await status_queries.observe(conn)
    if status.in_recovery:
        return False  # Only a primary can complete a restored backup.
    if not is_restore(method.command):
        return True
    try:
        await backups.choose_in_advance(config, method, source)
    except replica_backup.NoUsableBackup as why:
        log.warning("the repair copies all files from %s: %s", source.name, why)
        return False
    except Refused as error:
        raise Refused(f"{error}; add --from-leader to copy all files from the primary") from error
    return True


async def _try_tablespaces(config: ServerConfig, source: Upstream) -> None:
    """Raise Refused if a clone could not place its tablespaces. Also remove an unused clone."""
    await asyncio.to_thread(clone.make_new_data_dir, config)
    try:
        await tablespaces.prepare_clone(config, source)
    finally:
        await asyncio.to_thread(_remove_empty_clone, config)


def _remove_empty_clone(dirs: Directories) -> None:
    tablespaces.remove_abandoned(dirs)
    clone.new_data_dir(dirs).rmdir()
    clone.remove_info(dirs)


async def _update(
    config: ServerConfig,
    method: ReplicaMethod,
    source: Upstream,
    record: directory.RepairRecord,
    backups: BackupChooser,
) -> Refused | None:
    """Update the old files, and return why the method has failed, if it has. Raises Refused for a
    fault that another method would meet too, and Unavailable."""
    place = directory.path(config)
    log.info("updating the files in %s with %s", place, method.name)
    if is_restore(method.command):
        await asyncio.to_thread(directory.move_own_files_out, config, record)
    else:
        await _copy_own_files_out(config, record)
    await asyncio.to_thread(directory.remove_own_state, config, record)
    try:
        await room.watched(config, _restore(config, method, source, backups), place)
    except Refused as error:
        return error
    await asyncio.to_thread(directory.remove_leftovers, config, record)
    spare = replica_backup.spare_restore_command(config, method)
    try:
        await own_files.copy(config, Path(record.own_files), place)
        completion = restore_command.complete_backup(config, place, source, spare)
        await room.watched(config, completion, place)
    except Refused as error:
        return error
    return None


async def _copy_own_files_out(instance: Instance, record: directory.RepairRecord) -> None:
    """Keep a copy of the member's files before the operator's command first runs. They also stay in
    place, because the command may need them."""
    kept = Path(record.own_files)
    if not kept.exists():
        unfinished = kept.with_name(f"{kept.name}.partial")
        with file_errors("could not create", name_file=True):
            if not unfinished.exists():
                make_dir(unfinished, instance.owner)
            await own_files.copy(instance, directory.path(instance), unfinished)
            unfinished.rename(kept)
            fsync_dir(kept.parent)


async def _restore(
    config: ServerConfig, method: ReplicaMethod, source: Upstream, backups: BackupChooser
) -> None:
    place = directory.path(config)
    if is_restore(method.command):
        method = (await backups.choose(config, method, source)).updating(place)
    elif user := tablespaces.user_of_tablespaces(config):
        raise Refused(f"the command could overwrite the tablespaces of {user}")
    passfile = config.state_dir / "copy.pgpass"
    login = await prepare_tools_login(config, source, config.replication, passfile)
    with command_lock(config) as lock, replica_backup.reading_repository():
        await replica_method.update_replica(config, method, place, login, lock)
    await asyncio.to_thread(backup_start, place)  # It fails unless a backup was restored.
    async with config.remote_session(source) as conn:
        expected = await status_queries.tablespaces(conn)
    await asyncio.to_thread(restored_tablespaces.link_all, place, expected)
