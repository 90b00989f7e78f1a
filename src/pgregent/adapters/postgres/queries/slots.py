"""Queries about replication slots, and the functions that change them."""

from dataclasses import dataclass

from psycopg.sql import SQL, Identifier

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.queries.status import lsn_of, observe
from pgregent.adapters.postgres.slot_files import FAILOVER_SINCE
from pgregent.adapters.postgres.wal.segment_files import extra_time
from pgregent.adapters.postgres.wal.segments import format_lsn

LEAST_SKIPPED, MOST_SKIPPED = 32 << 20, 1 << 30
"""Bytes in the segments that a new primary ends early. It may always end two."""
_DROP = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = %s"


@dataclass(frozen=True, slots=True)
class Slot:
    """A physical replication slot. `restart_lsn` 0: none reserved, or lost (see `wal_status`)."""

    name: str
    active: bool
    restart_lsn: int
    wal_status: str
    has_xmin: bool = False
    """Whether it holds back VACUUM, by the feedback of the standby that used it last."""


@dataclass(frozen=True, slots=True)
class DecodingSlot:
    """A logical replication slot. Its consumer has confirmed all changes before `confirmed_lsn`."""

    name: str
    database: str
    active: bool
    confirmed_lsn: int
    lost: bool
    failover: bool
    synced: bool
    restart_lsn: int
    plugin: str


async def slots(conn: sql.Connection, *, timeout: float = 1.0) -> tuple[Slot, ...]:
    """The permanent physical slots. Raises Unavailable."""
    rows = await sql.fetch(
        conn,
        "SELECT slot_name, active, restart_lsn, wal_status,"
        " coalesce(xmin, catalog_xmin) IS NOT NULL AS has_xmin FROM pg_replication_slots"
        " WHERE slot_type = 'physical' AND NOT temporary ORDER BY slot_name",
        timeout=timeout,
    )
    return tuple(
        Slot(
            row["slot_name"],
            row["active"],
            lsn_of(row["restart_lsn"]),
            row["wal_status"] or "",
            row["has_xmin"],
        )
        for row in rows
    )


async def positions(conn: sql.Connection, *, timeout: float = 1.0) -> dict[str, int]:
    """How far the reader of each permanent slot has come. Raises Unavailable."""
    rows = await sql.fetch(
        conn,
        "SELECT slot_name, coalesce(confirmed_flush_lsn, restart_lsn) AS lsn"
        " FROM pg_replication_slots WHERE NOT temporary",
        timeout=timeout,
    )
    return {row["slot_name"]: lsn_of(row["lsn"]) for row in rows if row["lsn"]}


async def slot_users(conn: sql.Connection, *, timeout: float = 1.0) -> dict[str, str]:
    """The permanent physical slots in use, each with the application_name of its standby. Raises
    Unavailable."""
    rows = await sql.fetch(
        conn,
        "SELECT s.slot_name, r.application_name FROM pg_replication_slots s"
        " JOIN pg_stat_replication r ON r.pid = s.active_pid"
        " WHERE s.slot_type = 'physical' AND NOT s.temporary",
        timeout=timeout,
    )
    return {row["slot_name"]: row["application_name"] for row in rows}


async def create_slot(conn: sql.Connection, name: str, *, timeout: float = 1.0) -> None:
    """Create the physical slot `name`, WAL reserved at once; one that exists stays as it is.

    Raises Refused (not a slot name, max_replication_slots reached), Unavailable.
    """
    await sql.fetch(
        conn,
        "SELECT pg_create_physical_replication_slot(%s::name, true) WHERE NOT EXISTS"
        " (SELECT FROM pg_replication_slots WHERE slot_name = %s)",
        (name, name),
        timeout=timeout,
    )


async def drop_slot(conn: sql.Connection, name: str, *, timeout: float = 1.0) -> None:
    """Drop the slot `name`; absent is fine. Raises Refused when it is in use, Unavailable."""
    await sql.fetch(conn, _DROP, (name,), timeout=timeout)


async def drop_idle(conn: sql.Connection, name: str, *, timeout: float = 1.0) -> bool:
    """Drop the slot `name` unless it is in use. Returns whether there is none. Raises
    Unavailable."""
    query = "SELECT active FROM pg_replication_slots WHERE slot_name = %s"
    rows = await sql.fetch(conn, query, (name,), timeout=timeout)
    if rows and rows[0]["active"]:
        return False
    await drop_slot(conn, name, timeout=timeout)
    return True


async def decoding_slots(conn: sql.Connection, *, timeout: float = 1.0) -> dict[str, DecodingSlot]:
    """The permanent logical slots by name. Raises Unavailable."""
    rows = await sql.fetch(
        conn,
        # Not all versions have all columns.
        "SELECT slot_name, database, active, confirmed_flush_lsn, wal_status = 'lost' AS lost,"
        " coalesce((to_jsonb(s) ->> 'conflicting')::bool, false) AS conflicting,"
        " coalesce((to_jsonb(s) ->> 'failover')::bool, false) AS failover,"
        " coalesce((to_jsonb(s) ->> 'synced')::bool, false) AS synced, restart_lsn, plugin"
        " FROM pg_replication_slots s WHERE slot_type = 'logical' AND NOT temporary",
        timeout=timeout,
    )
    return {
        row["slot_name"]: DecodingSlot(
            row["slot_name"],
            row["database"],
            row["active"],
            lsn_of(row["confirmed_flush_lsn"]),
            bool(row["lost"]) or row["conflicting"],
            row["failover"],
            row["synced"],
            lsn_of(row["restart_lsn"]),
            row["plugin"],
        )
        for row in rows
    }


async def decodes(conn: sql.Connection, *, timeout: float = 1.0) -> bool:
    """Whether this is a primary that writes what logical slots need into its WAL. Raises
    Unavailable."""
    query = "SELECT NOT pg_is_in_recovery() AND current_setting('wal_level') = 'logical' AS decodes"
    return bool((await sql.fetch(conn, query, timeout=timeout))[0]["decodes"])


async def consumers(conn: sql.Connection, *, timeout: float = 1.0) -> frozenset[int]:
    """The pids of the processes that read from logical slots. Raises Unavailable."""
    query = "SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active"
    return frozenset(row["active_pid"] for row in await sql.fetch(conn, query, timeout=timeout))


async def disconnect_consumer(conn: sql.Connection, name: str, *, timeout: float = 5.0) -> None:
    """End the walsender that uses the slot `name`, and wait for that. Raises Unavailable."""
    query = SQL(
        "SELECT pg_terminate_backend(active_pid, 2000) FROM pg_replication_slots s"
        " JOIN pg_stat_replication r ON r.pid = s.active_pid WHERE slot_name = {}"
    )
    await sql.fetch(conn, query.format(name), timeout=timeout)


async def set_failover(conn: sql.Connection, name: str, *, timeout: float = 2.0) -> None:
    """Set the flag `failover` of an idle slot, on a replication connection to its database. Raises
    Refused, Unavailable."""
    command = SQL("ALTER_REPLICATION_SLOT {} (FAILOVER true)").format(Identifier(name))
    await sql.fetch(conn, command, timeout=timeout)


async def create_decoding_slot(
    conn: sql.Connection, name: str, plugin: str, *, timeout: float = 10.0
) -> None:
    """Create a logical slot in the database of `conn`. Waits for transactions that write now to
    end. Raises Refused, Unavailable."""
    has_failover = conn.info.server_version // 10000 >= FAILOVER_SINCE
    options = ", false, false, true" if has_failover else ""
    query = f"SELECT pg_create_logical_replication_slot(%s::name, %s::name{options})"
    await sql.fetch(conn, query, (name, plugin), timeout=timeout)


async def advance(conn: sql.Connection, name: str, lsn: int, *, timeout: float = 30.0) -> None:
    """Move a slot forward to `lsn`, or to the end of what a standby has replayed. A logical slot is
    moved through its own database. Raises Refused, Unavailable."""
    query = "SELECT pg_replication_slot_advance(%s::name, %s::pg_lsn)"
    await sql.fetch(conn, query, (name, format_lsn(lsn)), timeout=timeout)


async def advance_copy(conn: sql.Connection, name: str, lsn: int, *, timeout: float = 60.0) -> None:
    """As `advance`, but not once this server is promoted: then the slot is its consumer's."""
    query = "SELECT pg_replication_slot_advance(%s::name, %s::pg_lsn) WHERE pg_is_in_recovery()"
    await sql.fetch(conn, query, (name, format_lsn(lsn)), timeout=timeout)


async def drop_copy(conn: sql.Connection, name: str, *, timeout: float = 1.0) -> None:
    """As `drop_slot`, but not once this server is promoted."""
    await sql.fetch(conn, _DROP + " AND pg_is_in_recovery()", (name,), timeout=timeout)


async def move_idle(conn: sql.Connection, slot: Slot, lsn: int) -> None:
    """Advance an idle physical slot whose consumer has come to `lsn` at another server. Only a new
    slot gives up the xmin of that consumer's last feedback. A new one keeps WAL from the last
    checkpoint on, so the slot is replaced once the consumer is past that. Raises Refused,
    Unavailable."""
    if not 0 < slot.restart_lsn < lsn:
        return
    if slot.has_xmin:
        rows = await sql.fetch(conn, "SELECT redo_lsn FROM pg_control_checkpoint()", timeout=1.0)
        if lsn_of(rows[0]["redo_lsn"]) <= lsn:
            await drop_slot(conn, slot.name)
            await create_slot(conn, slot.name)
            return
    await advance(conn, slot.name, lsn)


async def hold(conn: sql.Connection, name: str, *, timeout: float = 5.0) -> int | None:
    """Keep the WAL and the catalogs' rows that the logical slot `name` needs now, until this
    session, which is in the slot's database, ends. Returns the LSN from which on WAL is kept; None
    if there is no such slot. Raises Refused if max_replication_slots is reached, Unavailable."""
    await sql.fetch(
        conn,
        "SELECT pg_copy_logical_replication_slot(slot_name,"
        " ('pgregent_copy_' || pg_backend_pid())::name, true)"
        " FROM pg_replication_slots WHERE slot_name = %s AND database = current_database()",
        (name,),
        timeout=timeout,
    )
    query = "SELECT restart_lsn FROM pg_replication_slots WHERE active_pid = pg_backend_pid()"
    rows = await sql.fetch(conn, query, timeout=timeout)
    return lsn_of(rows[0]["restart_lsn"]) if rows else None


async def read_state(conn: sql.Connection, name: str, *, timeout: float = 5.0) -> bytes:
    """The file in which PostgreSQL keeps the slot. Raises Refused, Unavailable."""
    query = "SELECT pg_read_binary_file(%s, 0, 1000000, false) AS state"
    rows = await sql.fetch(conn, query, (f"pg_replslot/{name}/state",), timeout=timeout)
    return bytes(rows[0]["state"])


async def read_snapshot(conn: sql.Connection, lsn: int, *, timeout: float = 5.0) -> bytes | None:
    """The snapshot of the transactions that were running at `lsn`, where the primary keeps one.
    Without it, decoding from there leaves out the commits of those transactions. Raises Refused,
    Unavailable."""
    query = "SELECT pg_read_binary_file(%s, 0, 100000000, true) AS snapshot"
    path = f"pg_logical/snapshots/{snapshot_name(lsn)}"
    found = (await sql.fetch(conn, query, (path,), timeout=timeout))[0]["snapshot"]
    return None if found is None else bytes(found)


def snapshot_name(lsn: int) -> str:
    """The file's name in pg_logical/snapshots."""
    return f"{lsn >> 32:X}-{lsn & 0xFFFFFFFF:X}.snap"


async def protects_catalogs(conn: sql.Connection, name: str, *, timeout: float = 5.0) -> bool:
    """Whether the standby that uses the physical slot `name` has told this server which rows of the
    catalogs its own logical slots need. Raises Unavailable."""
    query = "SELECT catalog_xmin IS NOT NULL AS told FROM pg_replication_slots WHERE slot_name = %s"
    rows = await sql.fetch(conn, query, (name,), timeout=timeout)
    return bool(rows and rows[0]["told"])


async def feedback_interval(conn: sql.Connection, *, timeout: float = 5.0) -> float:
    """A standby's wal_receiver_status_interval in seconds; 0 if it does not stream. Raises
    Unavailable."""
    query = (
        "SELECT setting FROM pg_settings, pg_stat_wal_receiver"
        " WHERE name = 'wal_receiver_status_interval' AND status = 'streaming'"
    )
    rows = await sql.fetch(conn, query, timeout=timeout)
    return float(rows[0]["setting"]) if rows else 0.0


_TURN = int.from_bytes(b"pgregent")


async def take_turn(conn: sql.Connection, *, timeout: float = 5.0) -> bool:
    """Whether no other standby restarts now to copy slots. None does until this session ends.
    Raises Unavailable."""
    query = "SELECT pg_try_advisory_lock(%s) AS got"
    return bool((await sql.fetch(conn, query, (_TURN,), timeout=timeout))[0]["got"])


async def skip_wal(conn: sql.Connection, beyond: int, *, timeout: float = 5.0) -> int:
    """Leave WAL segments empty until the next record comes after `beyond`, within LEAST_SKIPPED
    and MOST_SKIPPED. Returns where WAL goes on. Raises Refused, Unavailable."""
    reached, size = 0, (await observe(conn, timeout=timeout)).wal_segment_size
    for ended in range(size, max(MOST_SKIPPED, 2 * size) + 1, size):
        # PostgreSQL switches only if something was written since the last switch.
        query = "SELECT pg_logical_emit_message(false, 'pgregent', 'skip'), pg_switch_wal()"
        await sql.fetch(conn, query, timeout=timeout + extra_time(size))
        rows = await sql.fetch(conn, "SELECT pg_current_wal_insert_lsn() AS lsn", timeout=timeout)
        reached = lsn_of(rows[0]["lsn"])
        if ended >= LEAST_SKIPPED and reached >= beyond:
            break
    return reached
