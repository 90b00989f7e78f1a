"""Restores a backup for a member without data while there is no primary to clone (`no_leader`)."""

import asyncio
import contextlib
import itertools
from dataclasses import replace
from pathlib import Path

from pgregent.adapters.postgres import beside, restored, tools, wal
from pgregent.adapters.postgres.layout import ServerConfig
from pgregent.core.errors import Refused
from pgregent.ports.postgres import Upstream


async def restore(config: ServerConfig, system_id: str, newest: int) -> None:
    """Leave a backup of this cluster, of at most the timeline `newest`, in `beside.fresh_dir`, with
    the archived WAL of its timeline. Raises Refused, Unavailable."""
    methods = tuple(method for method in config.replica_methods if method.no_leader)
    await asyncio.to_thread(beside.reject, config)
    await beside.ensure(replace(config, replica_methods=methods), Upstream("a backup", "", 0))
    # No clone from a primary may take this one: it was not compared with the primary's history.
    await asyncio.to_thread(beside.reject, config)
    fresh = beside.fresh_dir(config)
    start, timeline = await asyncio.to_thread(restored.beginning, config, fresh, int(system_id))
    if timeline > newest:
        raise Refused(f"the backup is of timeline {timeline}, and the cluster's is {newest}")
    size = wal.segment_size(fresh)
    lineage = restored.Lineage(int(system_id), timeline, b"", size)
    if config.restore_command:
        if timeline > 1:
            with contextlib.suppress(restored.NotArchived):
                path = await restored.fetch(config, fresh, f"{timeline:08X}.history")
                history = await asyncio.to_thread(path.read_bytes)
                restored.keep_history(config, fresh, replace(lineage, history=history))
        with contextlib.suppress(restored.NotArchived):
            for name in map(lineage.file_of, itertools.count(start // size)):
                path = await restored.fetch(config, fresh, name)
                await asyncio.to_thread(restored.place, config, path, name, lineage)
    if not await _reaches_consistency(config, fresh, lineage, start):
        raise Refused("the backup lacks WAL, which recovery_conf.restore_command does not get")


async def _reaches_consistency(
    config: ServerConfig, fresh: Path, lineage: restored.Lineage, start: int
) -> bool:
    """Whether the backup has all WAL that its server needs to open."""
    # Only a standby's backup has its end in the control file.
    end = (await asyncio.to_thread(wal.controldata, config.bin_dir, fresh)).min_recovery_end_lsn
    if not end:
        return await tools.has_backup_end(
            config.bin_dir, fresh, lineage.timeline, start, config.owner
        )
    numbers = range(start // lineage.segment_size, (end - 1) // lineage.segment_size + 1)
    return set(map(lineage.file_of, numbers)) <= set(wal.segment_names(fresh))
