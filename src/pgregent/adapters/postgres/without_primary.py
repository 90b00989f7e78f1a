"""Restores a backup for a member without data while there is no primary to clone (`no_leader`)."""

import asyncio
import contextlib
import itertools
from dataclasses import replace

from pgregent.adapters.postgres import beside, restored, wal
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
    if (first := lineage.file_of(start // size)) not in wal.segment_names(fresh):
        raise Refused(f"the backup needs {first}, which recovery_conf.restore_command does not get")
