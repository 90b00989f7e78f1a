"""Maintains the physical slots for members and the configured permanent slots."""

import logging
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field

from pgregent.adapters.postgres import slot_files, sql
from pgregent.adapters.postgres.queries import slots as slot_queries
from pgregent.adapters.postgres.server_config import ARCHIVE_SLOT, ServerConfig
from pgregent.adapters.postgres.slots import member_copies
from pgregent.core.errors import Refused, Unavailable
from pgregent.ports.postgres import KeptSlots
from pgregent.utilities.asyncio_tasks import FileRunner

log = logging.getLogger("pgregent")


async def create_after_promotion(
    connection: Callable[[], AbstractAsyncContextManager[sql.Connection]],
    config: ServerConfig,
    standbys: tuple[str, ...],
) -> None:
    """Create the slots that a new primary's first commit waits for. Their copies keep older WAL
    until the members stream, because renaming them would delay that commit."""
    if not config.use_slots:
        return
    try:
        async with connection() as conn:
            for name in map(config.slot_of, standbys):
                await slot_queries.create_slot(conn, name)
    except (Refused, Unavailable) as error:
        # `maintain` retries soon. The promotion itself is complete.
        log.warning("could not create the replication slots for %s: %s", ", ".join(standbys), error)


@dataclass(frozen=True, slots=True, kw_only=True)
class SlotMembers:
    """The members that need slots; see ports.postgres.PostgresServer.keep_slots."""

    members: tuple[str, ...]
    downstream: tuple[str, ...] = ()
    cascaded_lsns: Mapping[str, int] = field(default_factory=dict[str, int])


async def maintain(
    conn: sql.Connection, config: ServerConfig, request: SlotMembers, files: FileRunner
) -> None:
    """Create, advance and drop physical slots. A standby keeps member slots only for its downstream
    members, and copies for the others. Raises Refused, Unavailable."""
    await _drop_unconfigured(conn, config, files)
    cascaded_lsns = {config.slot_of(member): lsn for member, lsn in request.cascaded_lsns.items()}
    member_slots = set(map(config.slot_of, request.members))
    downstream = set(map(config.slot_of, request.downstream))
    of_members = member_slots if config.use_slots else set[str]()
    existing = await slot_queries.physical_slots_by_name(conn)
    if any(map(member_copies.is_copy, existing)):
        await member_copies.drop_unneeded(conn, existing, of_members, cascaded_lsns)
        existing = {n: slot for n, slot in existing.items() if not member_copies.is_copy(n)}
    idle = {s.name for s in existing.values() if not s.active}
    others = set(existing) - config.permanent_slots - config.ignored_slots - {ARCHIVE_SLOT}
    droppable = idle & others if "*" not in config.ignored_slots else set[str]()
    if await sql.value(conn, "SELECT pg_is_in_recovery()"):
        for name in sorted(droppable & member_slots - downstream):
            if config.copies_member_slots:
                await member_copies.replace_by_copy(conn, existing[name])
            else:
                await slot_queries.drop_slot(conn, name)
            log.info("dropped replication slot %s: its member does not stream from here", name)
        for name in sorted(downstream - set(existing)) if config.use_slots else ():
            await member_copies.create_slot(conn, name)
        await _advance(conn, cascaded_lsns, {n: existing[n] for n in idle & downstream})
        return
    wanted = of_members | config.permanent_slots
    lost = {name for name in wanted & idle if existing[name].wal_status == "lost"}
    for name in sorted(lost | (droppable - wanted)):
        why = f"it is inactive, and no member needs it; {slot_queries.HOW_TO_KEEP}"
        await slot_queries.drop_slot(conn, name, slot_queries.LOST_WAL if name in lost else why)
    for name in sorted((wanted - set(existing)) | lost):
        await member_copies.create_slot(conn, name)
    await _advance(conn, cascaded_lsns, {n: existing[n] for n in idle & wanted - lost})


async def end_walsender(conn: sql.Connection, slot: str, pid: int, flush_lsn: int) -> None:
    """Free a member's slot; see ports.postgres.PostgresServer.end_walsender. Raises Refused,
    Unavailable."""
    if await slot_queries.terminate_holder(conn, slot, pid, flush_lsn):
        log.warning(
            "terminating walsender %d: it holds slot %s, but its standby has lost the connection",
            pid,
            slot,
        )


async def slot_positions(
    conn: sql.Connection, config: ServerConfig, members: tuple[str, ...]
) -> KeptSlots:
    """Return this server's slots for `members` and its configured slots. Raises Unavailable."""
    of_members = set(map(config.slot_of, members))
    wanted = of_members | config.permanent_slots | config.logical_slots.keys()
    positions = await slot_queries.positions(conn)
    found = {name: lsn for name, lsn in positions.items() if name in wanted}
    own = config.slot_of(config.name) if config.use_slots else ""
    return KeptSlots(found, tuple(sorted(of_members & found.keys())), own)


async def _advance(
    conn: sql.Connection, cascaded_lsns: Mapping[str, int], idle: Mapping[str, slot_queries.Slot]
) -> None:
    """Advance the slots of members that may stream elsewhere to the WAL that they need next."""
    for name in cascaded_lsns.keys() & idle.keys():
        await slot_queries.advance_idle(conn, idle[name], cascaded_lsns[name])


async def _drop_unconfigured(conn: sql.Connection, config: ServerConfig, files: FileRunner) -> None:
    """Drop inactive slots that an agent created from the configuration, but that are no longer
    configured. Slots that users created are not dropped here."""
    left = await files(slot_files.read_created, config)
    for name in sorted(left - config.logical_slots.keys() - config.permanent_slots):
        # A standby refuses to drop a copy that PostgreSQL's own synchronization has made.
        with suppress(Refused):
            if await slot_queries.drop_idle(conn, name, "it is no longer listed under `slots`"):
                left -= {name}
                await files(slot_files.write_created, config, left)
