"""Queries and changes replication slots. Every query can raise Refused or Unavailable."""

from dataclasses import dataclass

from psycopg.sql import SQL, Identifier

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.queries.status import lsn_of, observe
from pgregent.adapters.postgres.slot_files import FAILOVER_SINCE
from pgregent.adapters.postgres.wal.segment_files import extra_time
from pgregent.adapters.postgres.wal.segments import format_lsn

MIN_SKIPPED, MAX_SKIPPED = 32 << 20, 1 << 30
"""Bounds, in bytes, on the WAL that a new primary skips. Two segments are always allowed."""
_FINISH_IF_ABANDONED = "SET client_connection_check_interval = 0"
"""For work that may always take longer than the agent waits."""
_DROP = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = %s"


@dataclass(frozen=True, slots=True)
class Slot:
    """A physical slot. `restart_lsn` is 0 if no WAL is reserved or the slot is lost."""

    name: str
    active: bool
    restart_lsn: int
    wal_status: str
    has_xmin: bool = False
    """True if feedback from its last standby holds back VACUUM."""


@dataclass(frozen=True, slots=True)
class LogicalSlot:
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


async def physical_slots(conn: sql.Connection, *, timeout: float = 1.0) -> tuple[Slot, ...]:
    """Return the permanent physical slots."""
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
    """Return the LSN that the consumer of each permanent slot has reached."""
    rows = await sql.fetch(
        conn,
        "SELECT slot_name, coalesce(confirmed_flush_lsn, restart_lsn) AS lsn"
        " FROM pg_replication_slots WHERE NOT temporary",
        timeout=timeout,
    )
    return {row["slot_name"]: lsn_of(row["lsn"]) for row in rows if row["lsn"]}


async def slot_users(conn: sql.Connection, *, timeout: float = 1.0) -> dict[str, str]:
    """Return the standby's application_name for each permanent physical slot in use."""
    rows = await sql.fetch(
        conn,
        "SELECT s.slot_name, r.application_name FROM pg_replication_slots s"
        " JOIN pg_stat_replication r ON r.pid = s.active_pid"
        " WHERE s.slot_type = 'physical' AND NOT s.temporary",
        timeout=timeout,
    )
    return {row["slot_name"]: row["application_name"] for row in rows}


async def create_slot(conn: sql.Connection, name: str, *, timeout: float = 1.0) -> None:
    """Create a physical slot that reserves WAL immediately, unless it exists."""
    await sql.fetch(
        conn,
        "SELECT pg_create_physical_replication_slot(%s::name, true) WHERE NOT EXISTS"
        " (SELECT FROM pg_get_replication_slots() WHERE slot_name = %s)",
        (name, name),
        timeout=timeout,
    )


async def drop_slot(conn: sql.Connection, name: str, *, timeout: float = 1.0) -> None:
    """Drop the slot if it exists. Raises Refused if it is in use."""
    await sql.fetch(conn, _DROP, (name,), timeout=timeout)


async def drop_idle(conn: sql.Connection, name: str, *, timeout: float = 1.0) -> bool:
    """Drop the slot unless it is in use. Return True if it is gone."""
    query = "SELECT active FROM pg_replication_slots WHERE slot_name = %s"
    rows = await sql.fetch(conn, query, (name,), timeout=timeout)
    if rows and rows[0]["active"]:
        return False
    await drop_slot(conn, name, timeout=timeout)
    return True


async def has_logical_slot_after(conn: sql.Connection, lsn: int) -> bool:
    """True if a logical slot starts after `lsn`. Unlike the view, this locks no catalog."""
    query = (
        "SELECT 1 FROM pg_get_replication_slots()"
        " WHERE slot_type = 'logical' AND restart_lsn > %s::pg_lsn"
    )
    return bool(await sql.fetch(conn, query, (format_lsn(lsn),), timeout=1.0))


async def logical_slots(conn: sql.Connection, *, timeout: float = 1.0) -> dict[str, LogicalSlot]:
    """Return the permanent logical slots by name."""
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
        row["slot_name"]: LogicalSlot(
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


async def is_logical_primary(conn: sql.Connection, *, timeout: float = 1.0) -> bool:
    """True if the server is a primary with wal_level = logical."""
    query = "SELECT NOT pg_is_in_recovery() AND current_setting('wal_level') = 'logical' AS decodes"
    return bool((await sql.fetch(conn, query, timeout=timeout))[0]["decodes"])


async def consumer_pids(conn: sql.Connection, *, timeout: float = 1.0) -> frozenset[int]:
    """Return the pids of the processes that read from logical slots."""
    query = "SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active"
    return frozenset(row["active_pid"] for row in await sql.fetch(conn, query, timeout=timeout))


async def disconnect_consumer(conn: sql.Connection, name: str, *, timeout: float = 5.0) -> None:
    """Terminate the walsender that uses the slot, and wait for it to exit."""
    query = SQL(
        "SELECT pg_terminate_backend(active_pid, 2000) FROM pg_replication_slots s"
        " JOIN pg_stat_replication r ON r.pid = s.active_pid WHERE slot_name = {}"
    )
    await sql.fetch(conn, query.format(name), timeout=timeout)


async def set_failover(conn: sql.Connection, name: str, *, timeout: float = 2.0) -> None:
    """Set an idle slot's `failover` flag. Needs a replication connection to its database."""
    command = SQL("ALTER_REPLICATION_SLOT {} (FAILOVER true)").format(Identifier(name))
    await sql.fetch(conn, command, timeout=timeout)


async def create_logical_slot(
    conn: sql.Connection, name: str, plugin: str, *, timeout: float = 10.0
) -> None:
    """Create a logical slot in the current database. Waits for running write transactions."""
    has_failover = conn.info.server_version // 10000 >= FAILOVER_SINCE
    options = ", false, false, true" if has_failover else ""
    query = f"SELECT pg_create_logical_replication_slot(%s::name, %s::name{options})"
    await sql.fetch(conn, _FINISH_IF_ABANDONED, timeout=timeout)
    await sql.fetch(conn, query, (name, plugin), timeout=timeout)


async def advance(conn: sql.Connection, name: str, lsn: int, *, timeout: float = 30.0) -> None:
    """Advance a slot to `lsn`, at most to the replay LSN. Use a logical slot's own database."""
    query = "SELECT pg_replication_slot_advance(%s::name, %s::pg_lsn)"
    await sql.fetch(conn, query, (name, format_lsn(lsn)), timeout=timeout)


async def advance_copy(conn: sql.Connection, name: str, lsn: int, *, timeout: float = 60.0) -> None:
    """Like `advance`, but do nothing after promotion: the slot then belongs to its consumer."""
    query = "SELECT pg_replication_slot_advance(%s::name, %s::pg_lsn) WHERE pg_is_in_recovery()"
    await sql.fetch(conn, _FINISH_IF_ABANDONED, timeout=timeout)
    await sql.fetch(conn, query, (name, format_lsn(lsn)), timeout=timeout)


async def drop_copy(conn: sql.Connection, name: str, *, timeout: float = 1.0) -> None:
    """Like `drop_slot`, but do nothing after promotion."""
    await sql.fetch(conn, _DROP + " AND pg_is_in_recovery()", (name,), timeout=timeout)


async def advance_idle(conn: sql.Connection, slot: Slot, lsn: int) -> None:
    """Advance an idle physical slot whose consumer has reached `lsn` on another server. Only
    recreating the slot clears the consumer's xmin. A new slot keeps WAL from the last checkpoint,
    so recreate it only once the consumer is past that."""
    if not 0 < slot.restart_lsn < lsn:
        return
    if slot.has_xmin:
        rows = await sql.fetch(conn, "SELECT redo_lsn FROM pg_control_checkpoint()", timeout=1.0)
        if lsn_of(rows[0]["redo_lsn"]) <= lsn:
            await drop_slot(conn, slot.name)
            await create_slot(conn, slot.name)
            return
    await advance(conn, slot.name, lsn)


async def pin_logical_slot(conn: sql.Connection, name: str, *, timeout: float = 5.0) -> int | None:
    """Retain the WAL and catalog rows that a logical slot needs, until this session ends. Connect
    to the slot's database. Return the first retained LSN, or None if there is no such slot."""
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
    """Return the content of the slot's state file."""
    query = "SELECT pg_read_binary_file(%s, 0, 1000000, false) AS state"
    rows = await sql.fetch(conn, query, (f"pg_replslot/{name}/state",), timeout=timeout)
    return bytes(rows[0]["state"])


async def read_snapshot(conn: sql.Connection, lsn: int, *, timeout: float = 5.0) -> bytes | None:
    """Return the snapshot of the transactions running at `lsn`, if the primary has one. Without it,
    decoding from there omits the commits of those transactions."""
    query = "SELECT pg_read_binary_file(%s, 0, 100000000, true) AS snapshot"
    path = f"pg_logical/snapshots/{snapshot_name(lsn)}"
    found = (await sql.fetch(conn, query, (path,), timeout=timeout))[0]["snapshot"]
    return None if found is None else bytes(found)


def snapshot_name(lsn: int) -> str:
    """Return the file's name in pg_logical/snapshots."""
    return f"{lsn >> 32:X}-{lsn & 0xFFFFFFFF:X}.snap"


async def has_catalog_xmin(conn: sql.Connection, name: str, *, timeout: float = 5.0) -> bool:
    """True if the standby on this physical slot has reported its logical slots' catalog_xmin."""
    query = "SELECT catalog_xmin IS NOT NULL AS told FROM pg_replication_slots WHERE slot_name = %s"
    rows = await sql.fetch(conn, query, (name,), timeout=timeout)
    return bool(rows and rows[0]["told"])


async def feedback_interval(conn: sql.Connection, *, timeout: float = 5.0) -> float:
    """Return a standby's wal_receiver_status_interval in seconds; 0 if it is not streaming."""
    query = (
        "SELECT setting FROM pg_settings, pg_stat_wal_receiver"
        " WHERE name = 'wal_receiver_status_interval' AND status = 'streaming'"
    )
    rows = await sql.fetch(conn, query, timeout=timeout)
    return float(rows[0]["setting"]) if rows else 0.0


_RESTART_LOCK = int.from_bytes(b"pgregent")


async def try_restart_lock(conn: sql.Connection, *, timeout: float = 5.0) -> bool:
    """Try to take the session lock that lets one standby at a time restart to copy slots."""
    query = "SELECT pg_try_advisory_lock(%s) AS got"
    return bool((await sql.fetch(conn, query, (_RESTART_LOCK,), timeout=timeout))[0]["got"])


async def skip_wal(conn: sql.Connection, beyond: int, *, timeout: float = 5.0) -> int:
    """Switch segments until WAL is past `beyond`, within the bounds above. Return the new LSN."""
    reached, size = 0, (await observe(conn, timeout=timeout)).wal_segment_size
    for ended in range(size, max(MAX_SKIPPED, 2 * size) + 1, size):
        # PostgreSQL switches only if something was written since the last switch.
        query = "SELECT pg_logical_emit_message(false, 'pgregent', 'skip'), pg_switch_wal()"
        await sql.fetch(conn, query, timeout=timeout + extra_time(size))
        rows = await sql.fetch(conn, "SELECT pg_current_wal_insert_lsn() AS lsn", timeout=timeout)
        reached = lsn_of(rows[0]["lsn"])
        if ended >= MIN_SKIPPED and reached >= beyond:
            break
    return reached
