"""Reads the history of the member's server, against which its backups are judged."""

from pgregent.member.server.archive import saved_state
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.pgbackrest.decisions.lineage import Lineage
from pgregent.postgres.pgbackrest.decisions.usable import OwnHistory
from pgregent.postgres.queries import archive as archive_queries
from pgregent.postgres.wal import timelines


async def own_history(config: ServerConfig, system_id: str, *, is_primary: bool) -> OwnHistory:
    """Return the server's timelines and archived WAL. Blocks. Raises Refused, Unavailable."""
    notes = saved_state.read(config.state_dir)
    below = notes.watermark if str(notes.system_id) == system_id and not notes.guessed else 0
    if is_primary:
        async with config.local_session() as conn:
            status = await archive_queries.status(conn)
        size = status.segment_size
        # For a moment after a restore, the watermark is that of the former data.
        below = status.lsn // size if status.mode == "off" else min(below, status.lsn // size)
        timeline = status.timeline
        history = timelines.read_history(config.data_dir, timeline)
    else:
        size = config.segment_size()
        timeline, history = timelines.newest_timeline(config.data_dir)
    lineage = Lineage(timeline=timeline, history=history, size=size)
    return OwnHistory(
        system_id=system_id,
        lineage=lineage,
        archived_below=below,
        has_archived_histories=notes.history == timeline,
    )
