"""Queries about WAL archiving."""

from dataclasses import dataclass
from typing import LiteralString

from pgregent.common.utilities.last_listing import LastListing
from pgregent.common.utilities.wal_names import segment_number
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries.status import lsn_of
from pgregent.postgres.wal.segment_files import extra_time

ARCHIVE_SLOT = "pgregent_archive"
"""The physical slot that retains WAL until it is archived."""
TIMEOUT = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """The state of a server and its archiver. LSNs are in bytes, or 0 if not applicable."""

    system_id: int
    mode: str
    command: str
    """archive_command; empty if archive_library is used."""
    timeline: int
    """0 on a standby."""
    lsn: int
    """The flush LSN on a primary, the replay LSN on a standby."""
    receive_lsn: int
    archived_count: int
    last_archived: str
    archived_recently: bool
    """True if a file was archived in the last minute."""
    failing_on: str
    """The file of the archiver's last attempt, if that failed."""
    slot_lsn: int | None
    """The restart_lsn of ARCHIVE_SLOT; 0 if the slot is lost, None if it does not exist."""
    free_slots: int
    segment_size: int


_STATUS = t"""
SELECT (SELECT system_identifier FROM pg_control_system()) AS system_id,
       current_setting('archive_mode') AS mode,
       pg_size_bytes(current_setting('wal_segment_size')) AS segment_size,
       CASE WHEN coalesce(current_setting('archive_library', true), '') = ''
            THEN current_setting('archive_command') END AS command,
       CASE WHEN NOT r.standby THEN left(pg_walfile_name(pg_current_wal_insert_lsn()), 8)
       END AS timeline,
       CASE WHEN r.standby THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END AS lsn,
       pg_last_wal_receive_lsn() AS receive_lsn,
       archived_count, last_archived_wal,
       last_archived_time > now() - interval '1 min' AS archived_lately,
       CASE WHEN last_failed_time > coalesce(last_archived_time, '-infinity')
            THEN last_failed_wal END AS failing_on,
       (SELECT coalesce(restart_lsn, '0/0') FROM pg_replication_slots
        WHERE slot_name = {ARCHIVE_SLOT}) AS slot,
       current_setting('max_replication_slots')::int
           - (SELECT count(*) FROM pg_replication_slots) AS free_slots
FROM pg_stat_archiver, (SELECT pg_is_in_recovery() AS standby OFFSET 0) r
"""
_LAST_ARCHIVED: LiteralString = """
SELECT current_setting('archive_mode') <> 'off' AS archives,
       extract(epoch FROM last_archived_time)::float8 AS at
FROM pg_stat_archiver
"""
_UPSTREAM = t"""
SELECT current_setting('archive_mode') <> 'off' AS archives,
       pg_size_bytes(current_setting('wal_segment_size')) AS segment_size,
       CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() END AS lsn,
       (SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = {ARCHIVE_SLOT}) AS slot
"""
_MARKS_CHANGED: LiteralString = """
SELECT extract(epoch FROM modification)::float8 FROM pg_stat_file('pg_wal/archive_status', true)
"""
_OLDEST_READY: LiteralString = """
SELECT min(substr(name, 9, 16) COLLATE "C") AS number
FROM pg_ls_dir('pg_wal/archive_status', true, false) name WHERE name ~ '^[0-9A-F]{24}[.]ready$'
"""


async def last_archived_time(instance: Instance) -> tuple[bool, float | None]:
    """Return whether archive_mode is on, and the Unix time of the archiver's last success, which a
    crash resets. Raises Refused, Unavailable."""
    async with instance.local_session() as conn:
        (row,) = await sql.fetch(conn, _LAST_ARCHIVED, timeout=TIMEOUT)
    return row["archives"], row["at"]


async def status(conn: sql.Connection) -> Status:
    """Query the local server's archiving state. Raises Refused, Unavailable."""
    (row,) = await sql.fetch(conn, _STATUS, timeout=TIMEOUT)
    return Status(
        system_id=int(row["system_id"]),
        mode=row["mode"],
        command=row["command"] or "",
        timeline=int(row["timeline"] or "0", 16),
        lsn=lsn_of(row["lsn"]),
        receive_lsn=lsn_of(row["receive_lsn"]),
        archived_count=row["archived_count"],
        last_archived=row["last_archived_wal"] or "",
        archived_recently=bool(row["archived_lately"]),
        failing_on=row["failing_on"] or "",
        slot_lsn=None if row["slot"] is None else lsn_of(row["slot"]),
        free_slots=row["free_slots"],
        segment_size=row["segment_size"],
    )


async def oldest_unarchived_segment(conn: sql.Connection, last: LastListing[str]) -> int:
    """Return the number of the oldest segment that the server may not have archived; 0 if it is a
    standby that does not know. pg_rewind's privileges suffice. `last` belongs to this server.
    Raises Refused, Unavailable."""
    # In this order: a segment is marked .ready before the position or the slot has passed it.
    (row,) = await sql.fetch(conn, _UPSTREAM, timeout=TIMEOUT)
    size: int = row["segment_size"]
    found = [lsn_of(lsn) // size for lsn in (row["lsn"], row["slot"]) if lsn]
    archives = row["lsn"] and row["archives"]
    if archives and (oldest := await _oldest_ready(conn, last)):
        found.append(segment_number("0" * 8 + oldest, size))
    return min(found, default=0)


async def _oldest_ready(conn: sql.Connection, last: LastListing[str]) -> str:
    if (found := last.get(await sql.value(conn, _MARKS_CHANGED, timeout=TIMEOUT))) is not None:
        return found
    return last.keep(await sql.value(conn, _OLDEST_READY, timeout=TIMEOUT) or "")


async def commit_locally(conn: sql.Connection) -> None:
    """Write a commit record, without waiting for standbys: recovery reaches a time only if a later
    commit follows. Raises Refused, Unavailable."""
    query = "SELECT set_config('synchronous_commit', 'local', true), pg_current_xact_id()"
    await sql.fetch(conn, query, timeout=TIMEOUT)


async def switch_segment(conn: sql.Connection, segment_size: int) -> None:
    """Force a WAL switch, even if idle. Does not wait for standbys. Raises Refused, Unavailable."""
    query = "SELECT pg_create_restore_point('pgregent'), pg_switch_wal()"
    await sql.fetch(conn, query, timeout=TIMEOUT + extra_time(segment_size))


async def standbys_archive_command(conn: sql.Connection) -> str | None:
    """Return the archive_command that a standby with archive_mode = on does not run, or None."""
    query = (
        "SELECT current_setting('archive_command')"
        " WHERE pg_is_in_recovery() AND current_setting('archive_mode') = 'on'"
    )
    return await sql.value(conn, query, timeout=TIMEOUT) or None
