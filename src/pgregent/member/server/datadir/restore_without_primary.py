"""Restores a backup for a member without data while there is no primary to clone (`no_leader`)."""

import asyncio
import contextlib
import itertools
from dataclasses import replace
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.member.server.archive import restore_command
from pgregent.member.server.datadir import clone, matching_programs, room
from pgregent.member.server.datadir.replica_backup import NO_PRIMARY
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.instance import Instance
from pgregent.postgres.programs import tools
from pgregent.postgres.wal.listing import list_wal
from pgregent.postgres.wal.segments import segment_size


async def restore(config: ServerConfig, system_id: str, max_timeline: int) -> None:
    """Restore a backup of this cluster, up to `max_timeline`, into `clone.new_data_dir`, with the
    archived WAL of its timeline. Raises Refused, Unavailable."""
    methods = tuple(method for method in config.cloning.replica_methods if method.no_leader)
    await asyncio.to_thread(clone.invalidate, config)
    await clone.ensure(config.with_replica_methods(methods), NO_PRIMARY)
    fresh = clone.new_data_dir(config)
    async with clone.removed_on_failure(config):
        # Never reuse it as a clone of a primary: it was not checked against the primary's history.
        await asyncio.to_thread(clone.invalidate, config)
        config = await matching_programs.config_for_data(config, fresh)
        await room.watched(config, _add_wal(config, fresh, system_id, max_timeline), fresh)


async def _add_wal(config: ServerConfig, fresh: Path, system_id: str, max_timeline: int) -> None:
    """Check the backup in `fresh`, and add the archived WAL of its timeline."""
    start, timeline = await asyncio.to_thread(
        restore_command.check_backup, config, fresh, int(system_id)
    )
    if timeline > max_timeline:
        raise Refused(
            f"the backup is on timeline {timeline}, but the cluster is only on {max_timeline}",
            "backup_too_new",
        )
    size = segment_size(fresh)
    lineage = restore_command.Lineage(
        system_id=int(system_id), timeline=timeline, history=b"", segment_size=size
    )
    if config.restore_command:
        if timeline > 1:
            with contextlib.suppress(restore_command.NotArchived):
                path = await restore_command.fetch(config, fresh, f"{timeline:08X}.history")
                history = await asyncio.to_thread(path.read_bytes)
                restore_command.write_history(config, fresh, replace(lineage, history=history))
        with contextlib.suppress(restore_command.NotArchived):
            for name in map(lineage.segment_name, itertools.count(start // size)):
                path = await restore_command.fetch(config, fresh, name)
                await asyncio.to_thread(restore_command.install, config, path, name, lineage)
    if not await _reaches_consistency(config, fresh, lineage, start):
        raise Refused(
            "recovery_conf.restore_command did not find all WAL that the backup needs",
            "wal_missing",
        )


async def _reaches_consistency(
    instance: Instance, fresh: Path, lineage: restore_command.Lineage, start: int
) -> bool:
    """True if the backup has all WAL that is needed to reach a consistent state."""
    # Only a standby's backup has its end in the control file.
    end = (await asyncio.to_thread(instance.control_data, fresh)).min_recovery_end_lsn
    if not end:
        timeline = lineage.timeline
        return await tools.has_backup_end(instance.bin_dir, fresh, timeline, start, instance.owner)
    numbers = range(start // lineage.segment_size, (end - 1) // lineage.segment_size + 1)
    return set(map(lineage.segment_name, numbers)) <= set(list_wal(fresh).segments)
