"""Turns a member's slot into a copy and back when a server's role changes, without releasing WAL.

A copy retains WAL for a member that streams from another server; `server_config.copy_name` says why
it has a name of its own, and `physical_copies` creates and advances it. Every function can raise
Refused or Unavailable.
"""

import logging
from collections.abc import Iterable

from pgregent.core.errors import Refused
from pgregent.member.server.archive.standby_slot import MIN_FREE_SLOTS
from pgregent.member.server.server_config import COPY_PREFIX, copy_name
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from pgregent.postgres.queries.slots import Slot

log = logging.getLogger("pgregent")


def is_copy(name: str) -> bool:
    return name.startswith(COPY_PREFIX)


async def create_slot(conn: sql.Connection, name: str) -> None:
    """Create a slot through which a consumer can stream. It replaces its copy, if there is one, and
    retains WAL from that copy's position or from the last checkpoint, whichever is older."""
    await make_room(conn, 1)
    await slot_queries.create_slot(conn, name)
    slots = await slot_queries.physical_slots_by_name(conn)
    own = slots.get(name)
    copy = slots.get(copy_name(name))
    if own is None or copy is None:
        return
    if copy.retains_wal and copy.restart_lsn < own.restart_lsn and not own.active:
        await slot_queries.drop_slot(conn, name)
        await _rename(conn, copy, name)
    else:
        await slot_queries.drop_slot(conn, copy.name)


async def replace_by_copy(conn: sql.Connection, slot: Slot) -> None:
    """Drop an idle slot of a member that does not stream from this standby, but keep its WAL."""
    await make_room(conn, 1)
    copy = (await slot_queries.physical_slots_by_name(conn)).get(copy_name(slot.name))
    if copy is None:
        await _rename(conn, slot, copy_name(slot.name))
    else:
        await slot_queries.drop_slot(conn, slot.name)


async def _rename(conn: sql.Connection, slot: Slot, new_name: str) -> None:
    try:
        if slot.retains_wal:
            await slot_queries.duplicate_slot(conn, slot.name, new_name)
    except Refused as error:
        log.warning("could not keep the WAL of replication slot %s: %s", slot.name, error)
    await slot_queries.drop_slot(conn, slot.name)


async def reserved_slots(conn: sql.Connection) -> int:
    """Return how many slots a standby's copies must leave free: one for a clone or a promotion, or
    as many as it takes for the missing ARCHIVE_SLOT to be created."""
    has_archive_slot = ARCHIVE_SLOT in await slot_queries.physical_slots_by_name(conn)
    return 1 if has_archive_slot or not await slot_queries.archives_wal(conn) else MIN_FREE_SLOTS


async def make_room(conn: sql.Connection, count: int) -> None:
    """Drop copies until `count` slots are free, first those that retain the least WAL. All other
    slots are more important."""
    lacking = count - await slot_queries.free_slots(conn)
    for name in copies_to_give_up(await slot_queries.physical_slots(conn), lacking):
        await slot_queries.drop_slot(conn, name, "max_replication_slots is too low to keep it")


def copies_to_give_up(slots: Iterable[Slot], lacking: int) -> list[str]:
    copies = sorted((s for s in slots if is_copy(s.name)), key=lambda slot: -slot.restart_lsn)
    return [copy.name for copy in copies[: max(lacking, 0)]]
