"""Reads and retains another server's WAL and timeline history over SQL."""

from pgregent.common.utilities.timeline_history import history_name
from pgregent.common.utilities.wal_names import segment_name, segment_number, without_timeline
from pgregent.postgres.connections.sql import Connection, fetch, fetch_bytes, value
from pgregent.postgres.queries.status import observe


async def history(conn: Connection, timeline: int) -> bytes:
    """Return the history file of `timeline`; empty if there is none. Raises Unavailable."""
    return await read_wal(conn, history_name(timeline), 0, 1000000, timeout=5.0)


async def read_wal(
    conn: Connection, name: str, start: int, length: int, *, timeout: float = 60.0
) -> bytes:
    """Return part of a file in pg_wal; empty if there is no such file. Raises Unavailable."""
    path = f"pg_wal/{name}"
    query = t"SELECT pg_read_binary_file({path}, {start}, {length}, true)"
    return await fetch_bytes(conn, query, timeout=timeout)


async def has_wal(conn: Connection, lsn: int) -> bool:
    """True if the server still has the segment that `lsn` ends in. Raises Unavailable."""
    size = (await observe(conn, timeout=5.0)).wal_segment_size
    number = without_timeline(segment_name(1, (lsn - 1) // size, size))
    query = t"SELECT name FROM pg_ls_waldir() WHERE right(name, 16) = {number}"
    return bool(await fetch(conn, query, timeout=5.0))


async def oldest_segment(conn: Connection, size: int) -> int:
    """Return the number of the server's oldest segment. Raises Refused, Unavailable."""
    query = (
        "SELECT min(right(name, 16) COLLATE \"C\") FROM pg_ls_dir('pg_wal', true, false) name"
        " WHERE name ~ '^[0-9A-F]{24}$'"
    )
    return segment_number("0" * 8 + await value(conn, query, timeout=5.0), size)


async def keep_wal(conn: Connection, since: str = "") -> str:
    """Retain WAL from `since` until this session ends, within max_slot_wal_keep_size, and return
    the end of WAL. A session's first call omits `since`: it creates the slot at the current
    position. Raises Refused if max_replication_slots is reached, Unavailable."""
    slot = t"('pgregent_copy_' || pg_backend_pid())::name"
    if since:
        # A slot that was created during a checkpoint can begin after the flushed WAL.
        query = (
            t"SELECT pg_replication_slot_advance(slot_name, lsn)"
            t" FROM pg_get_replication_slots(), CAST({since} AS pg_lsn) AS lsn"
            t" WHERE slot_name = {slot:q} AND (restart_lsn >= lsn) IS NOT TRUE"
        )
    else:
        query = t"SELECT pg_create_physical_replication_slot({slot:q}, true, true)"
    await fetch(conn, query, timeout=5.0)
    end = (
        "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()"
        " ELSE pg_current_wal_flush_lsn() END::text"
    )
    return await value(conn, end, timeout=5.0)
