"""Keeps logical replication slots through an upgrade.

A new cluster cannot decode the old one's WAL. So a slot is kept only if its consumer has confirmed
every commit, and the upgrade is cancelled otherwise. pg_upgrade keeps such slots from PostgreSQL 17
on; for older versions, they are created again before any client can write.
"""

import asyncio
import time
from dataclasses import dataclass

from pgregent.core.errors import Refused
from pgregent.operations.upgrade.steps import facts
from pgregent.operations.upgrade.steps.programs import Installed, Programs
from pgregent.postgres.connections import sql

CONFIRM_TIMEOUT_S = 15.0
"""pg_recvlogical, for one, confirms every 10 s."""
_CONFIRM_POLL_S = 0.02
_END_SESSIONS = (
    t"SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
    t" WHERE backend_type = 'client backend' AND application_name <> {sql.APPLICATION_NAME}"
)
_MARK = (
    "SELECT pg_current_xact_id()::text::bigint AS xid,"
    " pg_snapshot_xmin(pg_current_snapshot())::text::bigint AS oldest,"
    " (pg_current_wal_insert_lsn() - '0/0')::bigint AS lsn"
)
_NEXT_XID = "SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint"


@dataclass(frozen=True, slots=True)
class Drained:
    """The consumers of `slots` have confirmed all transactions before `next_xid`."""

    slots: tuple[facts.Slot, ...] = ()
    next_xid: int = 0


async def logical_slots(conn: sql.Connection) -> tuple[facts.Slot, ...]:
    return tuple(slot for slot in await facts.slots(conn) if slot.database)


async def drain(conn: sql.Connection) -> Drained:
    """End the sessions of a primary that is closed to clients, and wait until all consumers have
    confirmed its last commit. Raises Refused, Unavailable."""
    until = time.monotonic() + CONFIRM_TIMEOUT_S
    why = ""
    while time.monotonic() < until:
        await facts.rows(conn, _END_SESSIONS)
        mark = (await sql.fetch(conn, _MARK, timeout=CONFIRM_TIMEOUT_S))[0]
        why = "a background worker, a superuser's session or a prepared transaction kept writing"
        while mark["oldest"] >= mark["xid"] and time.monotonic() < until:
            slots = await logical_slots(conn)
            behind = [slot.name for slot in slots if slot.confirmed_lsn < mark["lsn"]]
            if await facts.rows(conn, _NEXT_XID) != [mark["xid"] + 1]:
                break
            if not behind:
                return Drained(slots, mark["xid"] + 1)
            why = f"no confirmation came through {', '.join(behind)}"
            await asyncio.sleep(_CONFIRM_POLL_S)
        await asyncio.sleep(_CONFIRM_POLL_S)
    raise Refused(
        f"the consumers of logical slots did not get all commits within {CONFIRM_TIMEOUT_S:g} s: "
        f"{why}; try again when they have caught up, or drop their slots"
    )


async def create_again(programs: Programs, new: Installed, drained: Drained) -> None:
    """Create the slots in the new cluster. In binary upgrade mode, it changes no linked file."""
    async with programs.server(new, "-b", "-c fsync=off"):
        for slot in drained.slots:
            async with programs.session(slot.database) as conn:
                query = (
                    t"SELECT pg_create_logical_replication_slot("
                    t"{slot.name}::name, {slot.plugin}::name, false, {slot.two_phase})"
                )
                await facts.rows(conn, query)
