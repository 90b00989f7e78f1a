"""Measures how far the standbys lag behind a primary that is not adopted yet."""

from pgregent.member.server.control import unmanaged
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance

_MIN_LAG = (
    "SELECT min(pg_current_wal_flush_lsn() - flush_lsn)::bigint AS lag FROM pg_stat_replication s"
    " WHERE NOT pg_is_in_recovery() AND replay_lsn IS NOT NULL AND NOT EXISTS"
    " (SELECT FROM pg_replication_slots WHERE active_pid = s.pid AND slot_type = 'logical')"
)
"""Excludes pg_receivewal, which replays nothing, and logical consumers: neither can be promoted."""


async def min_lag(instance: Instance) -> int | None:
    """Return the lag of the most advanced standby, in bytes of WAL. None if no primary runs here,
    or no standby is connected. Raises Refused, Unavailable."""
    if unmanaged.foreign_postmaster(instance.data_dir, instance.state_dir) is None:
        return None
    async with unmanaged.session(instance) as conn:
        return await sql.value(conn, _MIN_LAG, timeout=5.0)
