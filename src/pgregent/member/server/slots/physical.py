"""Maintains the physical slots for members and the configured permanent slots."""

import logging
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass

from pgregent.common.ports.postgres import KeptSlots
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.slots import member_copies, physical_rules, slot_owners
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries.retained_wal import retention

log = logging.getLogger("pgregent")


async def create_after_promotion(
    connection: Callable[[], AbstractAsyncContextManager[sql.Connection]],
    config: ServerConfig,
    standbys: tuple[str, ...],
) -> None:
    """Create the slots that a new primary's first commit waits for. Their copies keep older WAL
    until the members stream, because renaming them would delay that commit."""
    if not config.slots.use_slots:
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
    cascaded_lsns: Mapping[str, int] = frozendict()


async def maintain(
    conn: sql.Connection, config: ServerConfig, request: SlotMembers, files: FileRunner
) -> physical_rules.Owners:
    """Create, advance and drop physical slots, and return whose they are. A standby keeps member
    slots only for its downstream members, and copies for the others. Raises Refused,
    Unavailable."""
    await _drop_unconfigured(conn, config, files)
    cascaded_lsns = {config.slot_of(member): lsn for member, lsn in request.cascaded_lsns.items()}
    members = frozenset(map(config.slot_of, request.members))
    slots = await slot_queries.physical_slots_by_name(conn)
    here = await retention(conn)
    managed = members | config.permanent_slots
    owners = physical_rules.Owners(
        members=members,
        downstream=frozenset(map(config.slot_of, request.downstream)),
        former=await files(slot_owners.record_managed, config, managed, slots.keys()),
        keeps_users_slots=here.limits_slots,
    )
    copied = members if config.slots.use_slots else frozenset[str]()
    for name, why in physical_rules.unneeded_copies(slots, copied, cascaded_lsns).items():
        await slot_queries.drop_slot(conn, name, why)
    slots = {name: slot for name, slot in slots.items() if not member_copies.is_copy(name)}
    if here.in_recovery:
        changes = physical_rules.changes_on_standby(config, slots, owners)
    else:
        changes = physical_rules.changes_on_primary(config, slots, owners)
    for name, why in sorted(changes.drop.items()):
        await slot_queries.drop_slot(conn, name, why)
    for name in sorted(changes.release):
        await _release(conn, config, slots[name])
    for name in sorted(changes.create):
        await member_copies.create_slot(conn, name)
    for name in sorted(changes.advance):
        await slot_queries.advance_idle(conn, slots[name], cascaded_lsns.get(name, 0))
    return owners


async def _release(conn: sql.Connection, config: ServerConfig, slot: slot_queries.Slot) -> None:
    if config.copies_member_slots:
        await member_copies.replace_by_copy(conn, slot)
    else:
        await slot_queries.drop_slot(conn, slot.name)
    log.info("dropped replication slot %s: its member does not stream from here", slot.name)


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
    wanted = of_members | config.permanent_slots | config.slots.logical_slots.keys()
    positions = await slot_queries.positions(conn)
    found = {name: lsn for name, lsn in positions.items() if name in wanted}
    own = config.slot_of(config.name) if config.slots.use_slots else ""
    return KeptSlots(found, tuple(sorted(of_members & found.keys())), own)


async def _drop_unconfigured(conn: sql.Connection, config: ServerConfig, files: FileRunner) -> None:
    """Drop inactive physical slots that an agent created from the configuration, but that are no
    longer configured. Slots that users created are not dropped here, nor is any logical slot: its
    unread changes exist nowhere else."""
    left = await files(slot_files.read_created, config)
    for name in sorted(left - config.slots.logical_slots.keys() - config.permanent_slots):
        # Release 0.6 has recorded logical slots too.
        is_logical = name in await slot_queries.logical_slots(conn)
        with suppress(Refused):  # A consumer has just connected.
            why = "it is no longer listed under `slots`"
            if is_logical or await slot_queries.drop_idle(conn, name, why):
                left -= {name}
                await files(slot_files.write_created, config, left)
