"""Queries and changes replication slots. Every query can raise Refused or Unavailable."""

import logging
from dataclasses import dataclass
from string.templatelib import Template
from typing import LiteralString

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir.slot_state import CONFLICT_SLOT
from pgregent.postgres.queries.status import lsn_of, observe
from pgregent.postgres.wal.segment_files import extra_time

log = logging.getLogger("pgregent")

HOW_TO_KEEP = "to keep a slot, list it under `slots` or `ignore_slots` with `pgregent edit-config`"
LOST_WAL = "it has lost WAL, and is created again; to prevent that, raise max_slot_wal_keep_size"
MIN_SKIPPED = 32 << 20
MAX_SKIPPED = 1 << 30
"""Bounds, in bytes, on the WAL that a new primary skips. Two segments are always allowed."""
_FINISH_IF_ABANDONED = "SET client_connection_check_interval = 0"
"""For work that may always take longer than the agent waits."""

_PHYSICAL = t"""
SELECT slot_name AS name, active, coalesce(restart_lsn - '0/0', 0)::int8 AS restart_lsn,
       coalesce(wal_status, '') AS wal_status, coalesce(xmin, catalog_xmin) IS NOT NULL AS has_xmin
FROM pg_replication_slots
WHERE slot_type = 'physical' AND NOT temporary AND slot_name <> {CONFLICT_SLOT}
ORDER BY slot_name
"""
# Not all versions have all columns.
_LOGICAL: LiteralString = """
SELECT slot_name AS name, database, active, plugin, two_phase,
       coalesce(confirmed_flush_lsn - '0/0', 0)::int8 AS confirmed_lsn,
       coalesce(restart_lsn - '0/0', 0)::int8 AS restart_lsn,
       (wal_status = 'lost' OR (to_jsonb(s) ->> 'conflicting')::bool) IS TRUE AS lost,
       (to_jsonb(s) ->> 'failover')::bool IS TRUE AS failover,
       (to_jsonb(s) ->> 'synced')::bool IS TRUE AS synced
FROM pg_replication_slots s WHERE slot_type = 'logical' AND NOT temporary
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Slot:
    """A physical slot. `restart_lsn` is 0 if no WAL is reserved or the slot is lost."""

    name: str
    active: bool
    restart_lsn: int
    wal_status: str
    has_xmin: bool = False
    """True if feedback from its last standby holds back VACUUM."""

    @property
    def retains_wal(self) -> bool:
        return self.restart_lsn > 0 and self.wal_status != "lost"


@dataclass(frozen=True, slots=True, kw_only=True)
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
    two_phase: bool = False


async def physical_slots(conn: sql.Connection) -> tuple[Slot, ...]:
    """Return the permanent physical slots."""
    return tuple(Slot(**row) for row in await sql.fetch(conn, _PHYSICAL))


async def physical_slots_by_name(conn: sql.Connection) -> dict[str, Slot]:
    return {slot.name: slot for slot in await physical_slots(conn)}


async def positions(conn: sql.Connection) -> dict[str, int]:
    """Return the LSN that the consumer of each permanent slot has reached."""
    rows = await sql.fetch(
        conn,
        "SELECT slot_name, coalesce(confirmed_flush_lsn, restart_lsn) AS lsn"
        " FROM pg_replication_slots WHERE NOT temporary",
    )
    return {row["slot_name"]: lsn_of(row["lsn"]) for row in rows if row["lsn"]}


async def slot_users(conn: sql.Connection) -> dict[str, str]:
    """Return the standby's application_name for each permanent physical slot in use."""
    rows = await sql.fetch(
        conn,
        "SELECT s.slot_name, r.application_name FROM pg_replication_slots s"
        " JOIN pg_stat_replication r ON r.pid = s.active_pid"
        " WHERE s.slot_type = 'physical' AND NOT s.temporary",
    )
    return {row["slot_name"]: row["application_name"] for row in rows}


async def create_slot(conn: sql.Connection, name: str, *, timeout: float = 1.0) -> None:
    """Create a physical slot that reserves WAL immediately, unless it exists."""
    await sql.fetch(
        conn,
        t"SELECT pg_create_physical_replication_slot({name}::name, true) WHERE NOT EXISTS"
        t" (SELECT FROM pg_get_replication_slots() WHERE slot_name = {name})",
        timeout=timeout,
    )


async def duplicate_slot(conn: sql.Connection, name: str, new_name: str) -> None:
    """Create a physical slot that retains the same WAL as `name`, however old that is."""
    query = t"SELECT pg_copy_physical_replication_slot({name}::name, {new_name}::name, false)"
    await sql.fetch(conn, query)


async def free_slots(conn: sql.Connection) -> int:
    """Return how many more slots max_replication_slots allows."""
    query = (
        "SELECT current_setting('max_replication_slots')::int - count(*)::int"
        " FROM pg_get_replication_slots()"
    )
    return await sql.value(conn, query)


async def archives_wal(conn: sql.Connection) -> bool:
    """True if archive_mode is not off."""
    return await sql.value(conn, "SELECT current_setting('archive_mode') <> 'off'")


async def drop_slot(conn: sql.Connection, name: str, why: str = "") -> None:
    """Drop the slot if it exists, and log `why`, which only the routine work on the agent's own
    slots may omit. Raises Refused if the slot is in use."""
    if await sql.fetch(conn, _drop_query(name)) and why:
        log.warning("dropped replication slot %s: %s", name, why)


async def drop_idle(conn: sql.Connection, name: str, why: str) -> bool:
    """Drop the slot unless it is in use. Return True if it is gone."""
    query = t"SELECT active FROM pg_replication_slots WHERE slot_name = {name}"
    if await sql.value(conn, query):
        return False
    await drop_slot(conn, name, why)
    return True


async def has_logical_slot_after(conn: sql.Connection, lsn: int) -> bool:
    """True if a logical slot starts after `lsn`. Unlike the view, this locks no catalog."""
    query = (
        t"SELECT 1 FROM pg_get_replication_slots()"
        t" WHERE slot_type = 'logical' AND restart_lsn > {format_lsn(lsn)}::pg_lsn"
    )
    return bool(await sql.value(conn, query))


async def logical_slots(conn: sql.Connection) -> dict[str, LogicalSlot]:
    """Return the permanent logical slots by name."""
    return {row["name"]: LogicalSlot(**row) for row in await sql.fetch(conn, _LOGICAL)}


async def is_logical_primary(conn: sql.Connection) -> bool:
    """True if the server is a primary with wal_level = logical."""
    query = "SELECT NOT pg_is_in_recovery() AND current_setting('wal_level') = 'logical'"
    return await sql.value(conn, query)


async def consumer_pids(conn: sql.Connection) -> frozenset[int]:
    """Return the pids of the processes that read from logical slots."""
    query = "SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active"
    return frozenset(row["active_pid"] for row in await sql.fetch(conn, query))


async def has_free_walsender(conn: sql.Connection) -> bool:
    query = "SELECT count(*) < current_setting('max_wal_senders')::int FROM pg_stat_replication"
    return await sql.value(conn, query)


async def is_streamed(conn: sql.Connection, name: str) -> bool:
    """True if a walsender uses the slot."""
    return bool(await sql.value(conn, t"SELECT 1 {_walsender_of(name):q}"))


async def disconnect_consumer(conn: sql.Connection, name: str) -> int:
    """Terminate the walsender that uses the slot, and wait for it to exit. Return the slot's
    confirmed LSN."""
    query = t"SELECT pg_terminate_backend(active_pid, 2000) {_walsender_of(name):q}"
    await sql.fetch(conn, query, timeout=5.0)
    return (await positions(conn)).get(name, 0)


async def waits_for_slot(conn: sql.Connection, pid: int) -> bool:
    """True if this process waits until another one releases a slot."""
    return bool(await sql.value(conn, t"SELECT 1 {_waiting_for_slot(pid):q}"))


async def terminate_waiting(conn: sql.Connection, pid: int) -> None:
    """Terminate this process if it waits for a slot."""
    await sql.value(conn, t"SELECT pg_terminate_backend(pid) {_waiting_for_slot(pid):q}")


async def terminate_holder(conn: sql.Connection, name: str, pid: int, flush_lsn: int) -> bool:
    """Signal the walsender `pid` to exit, if it holds the slot and its standby has confirmed
    exactly `flush_lsn`. True if that was so."""
    query = (
        t"SELECT pg_terminate_backend(w.pid) FROM pg_get_replication_slots() s"
        t" JOIN pg_stat_get_wal_senders() w ON w.pid = s.active_pid"
        t" WHERE s.slot_name = {name} AND w.pid = {pid}"
        t" AND coalesce(w.flush_lsn, '0/0') = {format_lsn(flush_lsn)}::pg_lsn"
    )
    return bool(await sql.fetch(conn, query))


async def set_failover(conn: sql.Connection, name: str) -> None:
    """Set a slot's `failover` flag, as soon as no other session uses the slot. Needs a replication
    connection to its database."""
    command = t"ALTER_REPLICATION_SLOT {name:i} (FAILOVER true)"
    await sql.fetch(conn, command, timeout=2.0)


async def create_logical_slot(
    conn: sql.Connection, name: str, plugin: str, *, timeout: float = 10.0
) -> None:
    """Create a logical slot in the current database. Waits for running write transactions."""
    has_failover = sql.major_of(conn) >= Since.FAILOVER_SLOTS
    options = t", false, false, true" if has_failover else t""
    query = t"SELECT pg_create_logical_replication_slot({name}::name, {plugin}::name{options:q})"
    await sql.fetch(conn, _FINISH_IF_ABANDONED, timeout=timeout)
    await sql.fetch(conn, query, timeout=timeout)


async def advance(conn: sql.Connection, name: str, lsn: int) -> None:
    """Advance a slot to `lsn`, at most to the replay LSN. Use a logical slot's own database."""
    query = t"SELECT pg_replication_slot_advance({name}::name, {format_lsn(lsn)}::pg_lsn)"
    await sql.fetch(conn, query, timeout=30.0)


async def advance_copy(conn: sql.Connection, name: str, lsn: int) -> None:
    """Like `advance`, but do nothing after promotion: the slot then belongs to its consumer."""
    query = (
        t"SELECT pg_replication_slot_advance({name}::name, {format_lsn(lsn)}::pg_lsn)"
        t" WHERE pg_is_in_recovery()"
    )
    await sql.fetch(conn, _FINISH_IF_ABANDONED, timeout=60.0)
    await sql.fetch(conn, query, timeout=60.0)


async def drop_copy(conn: sql.Connection, name: str) -> None:
    """Like `drop_slot`, but do nothing after promotion."""
    if await sql.fetch(conn, t"{_drop_query(name):q} AND pg_is_in_recovery()"):
        log.info("dropped the copy of logical slot %s: it is unusable or no longer needed", name)


async def advance_idle(conn: sql.Connection, slot: Slot, lsn: int) -> None:
    """Advance an idle physical slot whose consumer has reached `lsn` on another server. Only
    recreating the slot clears the consumer's xmin. A new slot keeps WAL from the last checkpoint,
    so recreate it only once the consumer is past that."""
    if not 0 < slot.restart_lsn < lsn:
        return
    checkpoint = "SELECT redo_lsn FROM pg_control_checkpoint()"
    if slot.has_xmin and lsn_of(await sql.value(conn, checkpoint)) <= lsn:
        await drop_slot(conn, slot.name)
        await create_slot(conn, slot.name)
    else:
        await advance(conn, slot.name, lsn)


async def pin_oldest_slot(conn: sql.Connection, names: list[str]) -> None:
    """Retain the catalog rows that these logical slots need, in one temporary slot."""
    query = (
        t"SELECT pg_copy_logical_replication_slot(slot_name,"
        t" ('pgregent_copy_' || pg_backend_pid())::name, true)"
        t" FROM (SELECT slot_name FROM pg_replication_slots WHERE slot_name = ANY({names})"
        t" ORDER BY age(catalog_xmin) DESC NULLS LAST, restart_lsn LIMIT 1) oldest"
    )
    await sql.fetch(conn, query, timeout=5.0)


async def read_state(conn: sql.Connection, name: str) -> bytes:
    """Return the content of the slot's state file."""
    path = f"pg_replslot/{name}/state"
    query = t"SELECT pg_read_binary_file({path}, 0, 1000000, false)"
    return await sql.value(conn, query, timeout=5.0)


async def read_snapshot(conn: sql.Connection, lsn: int) -> bytes | None:
    """Return the snapshot of the transactions running at `lsn`, if the primary has one. Without it,
    decoding from there omits the commits of those transactions."""
    path = f"pg_logical/snapshots/{snapshot_name(lsn)}"
    query = t"SELECT pg_read_binary_file({path}, 0, 100000000, true)"
    return await sql.value(conn, query, timeout=5.0)


def snapshot_name(lsn: int) -> str:
    """Return the file's name in pg_logical/snapshots."""
    return f"{lsn >> 32:X}-{lsn & 0xFFFFFFFF:X}.snap"


async def oldest_catalog_xmin(conn: sql.Connection) -> str | None:
    """Return the oldest catalog_xmin of any slot."""
    query = (
        "SELECT catalog_xmin::text FROM pg_replication_slots s"
        " ORDER BY age(s.catalog_xmin) DESC NULLS LAST LIMIT 1"
    )
    return await sql.value(conn, query, timeout=5.0)


async def has_catalog_xmin(conn: sql.Connection, name: str, xmin: str | None) -> bool:
    """True if the standby on this physical slot has reported `xmin` or an older one, or if `xmin`
    is None."""
    query = (
        t"SELECT age(catalog_xmin) >= age({xmin}::xid) FROM pg_replication_slots"
        t" WHERE slot_name = {name}"
    )
    return xmin is None or bool(await sql.value(conn, query, timeout=5.0))


async def feedback_interval(conn: sql.Connection) -> float:
    """Return a standby's wal_receiver_status_interval in seconds; 0 if it is not streaming."""
    query = (
        "SELECT setting FROM pg_settings, pg_stat_wal_receiver"
        " WHERE name = 'wal_receiver_status_interval' AND status = 'streaming'"
    )
    return float(await sql.value(conn, query, timeout=5.0) or 0)


_RESTART_LOCK = int.from_bytes(b"pgregent")


async def try_restart_lock(conn: sql.Connection) -> bool:
    """Try to take the session lock that lets one standby at a time restart to copy slots."""
    return await sql.value(conn, t"SELECT pg_try_advisory_lock({_RESTART_LOCK})", timeout=5.0)


async def skip_wal(conn: sql.Connection, beyond: int) -> int:
    """Switch segments until WAL is past `beyond`, within the bounds above. Return the new LSN."""
    reached = 0
    size = (await observe(conn, timeout=5.0)).wal_segment_size
    for ended in range(size, max(MAX_SKIPPED, 2 * size) + 1, size):
        # PostgreSQL switches only if something was written since the last switch.
        query = "SELECT pg_logical_emit_message(false, 'pgregent', 'skip'), pg_switch_wal()"
        await sql.fetch(conn, query, timeout=5.0 + extra_time(size))
        reached = lsn_of(await sql.value(conn, "SELECT pg_current_wal_insert_lsn()", timeout=5.0))
        if ended >= MIN_SKIPPED and reached >= beyond:
            break
    return reached


def _drop_query(name: str) -> Template:
    return t"""
        SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
        WHERE slot_name = {name}
    """


def _walsender_of(slot: str) -> Template:
    return t"""
        FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid
        WHERE slot_name = {slot}
    """


def _waiting_for_slot(pid: int) -> Template:
    return t"FROM pg_stat_activity WHERE pid = {pid} AND wait_event = 'ReplicationSlotDrop'"
