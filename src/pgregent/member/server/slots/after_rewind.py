"""Gives a rewound server copies of the slots of absent members, before it starts.

pg_rewind removes all slots, and brings the source's WAL. A slot that a running server creates
retains WAL only from its last restartpoint, so the older WAL would soon be removed again. A clone
starts in the same way, but seldom has such WAL.
"""

import logging

from pgregent.common.ports.postgres import FOLLOWED, Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.server_config import CLUSTER_PARAMETERS, ServerConfig
from pgregent.member.server.slots.physical_rules import copies_after_rewind
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import oldest_segment

log = logging.getLogger("pgregent")


async def install_copies(config: ServerConfig, source: Upstream, files: FileRunner) -> None:
    """Copy the idle member slots of `source` whose WAL this server has, if this is its first start
    with new data. Failures are only logged: starting the standby matters more."""
    if not config.copies_member_slots or source.name == FOLLOWED:
        return
    try:
        if await files((config.data_dir / "backup_label").exists):
            await _install(config, source, files)
    except (Refused, Unavailable) as error:
        log.warning("could not copy the replication slots of absent members: %s", error)


async def _install(config: ServerConfig, source: Upstream, files: FileRunner) -> None:
    oldest = await files(oldest_segment, config.data_dir) or 0
    oldest *= await files(segment_size, config.data_dir)
    limit = {**CLUSTER_PARAMETERS, **config.parameters}["max_replication_slots"]
    async with config.remote_session(source) as conn:
        slots = await slot_queries.physical_slots(conn)
        if len(slots) + len(await slot_queries.logical_slots(conn)) > int(limit):
            raise Refused("max_replication_slots is too low")  # PostgreSQL might not start.
        for name, original in copies_after_rewind(config, slots, oldest).items():
            if not await files((config.data_dir / "pg_replslot" / name).exists):
                state = await slot_queries.read_state(conn, original)
                await files(slot_state.install_physical, config, name, state)
