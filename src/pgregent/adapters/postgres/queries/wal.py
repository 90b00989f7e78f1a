"""Reads and retains another server's WAL and timeline history over SQL."""

from pgregent.adapters.postgres.queries.status import observe
from pgregent.adapters.postgres.sql import Connection, fetch
from pgregent.adapters.postgres.wal.segments import parse_lsn, segment_name


async def history(conn: Connection, timeline: int, *, timeout: float = 5.0) -> bytes:
    """Return the history file of `timeline`; empty if there is none. Raises Unavailable."""
    return await read_wal(conn, f"{timeline:08X}.history", 0, 1000000, timeout=timeout)


async def read_wal(
    conn: Connection, name: str, start: int, length: int, *, timeout: float = 60.0
) -> bytes:
    """Return part of a file in pg_wal; empty if there is no such file. Raises Unavailable."""
    query = "SELECT pg_read_binary_file(%s, %s, %s, true) AS content"
    rows = await fetch(conn, query, (f"pg_wal/{name}", start, length), timeout=timeout)
    return bytes(rows[0]["content"] or b"")


async def has_wal(conn: Connection, lsn: str, *, timeout: float = 5.0) -> bool:
    """True if the server still has the segment that `lsn` ends in. Raises Unavailable."""
    size = (await observe(conn, timeout=timeout)).wal_segment_size
    number = segment_name(1, (parse_lsn(lsn) - 1) // size, size)[8:]
    query = "SELECT name FROM pg_ls_waldir() WHERE right(name, 16) = %s"
    return bool(await fetch(conn, query, (number,), timeout=timeout))


async def keep_wal(conn: Connection, since: str = "", *, timeout: float = 5.0) -> str:
    """Retain WAL from `since` until this session ends, within max_slot_wal_keep_size, and return
    the end of WAL. A session's first call omits `since`: it creates the slot at the current
    position. Raises Refused if max_replication_slots is reached, Unavailable."""
    slot = "('pgregent_copy_' || pg_backend_pid())::name"
    if since:
        query = f"SELECT pg_replication_slot_advance({slot}, %s::pg_lsn)"
    else:
        query = f"SELECT pg_create_physical_replication_slot({slot}, true, true)"
    await fetch(conn, query, (since,) if since else (), timeout=timeout)
    end = (
        "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()"
        " ELSE pg_current_wal_flush_lsn() END::text AS lsn"
    )
    rows = await fetch(conn, end, timeout=timeout)
    return str(rows[0]["lsn"])
