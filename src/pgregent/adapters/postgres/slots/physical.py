"""Maintains the physical slots for members and the configured permanent slots."""

import logging
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field

from pgregent.adapters.postgres import slot_files, sql
from pgregent.adapters.postgres.atomic_files import Files
from pgregent.adapters.postgres.queries import slots as slot_queries
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ARCHIVE_SLOT, ServerConfig
from pgregent.adapters.postgres.wal.timelines import correct_fork, history_files
from pgregent.core.errors import Refused, Unavailable
from pgregent.ports.postgres import KeptSlots

log = logging.getLogger("pgregent")


async def begin(
    connection: Callable[[], AbstractAsyncContextManager[sql.Connection]],
    config: ServerConfig,
    standbys: tuple[str, ...],
) -> None:
    """Create the slots that a new primary's first commit waits for. Call this only after its
    history file has been corrected: no standby reads that file until it has a slot."""
    if not config.use_slots:
        return
    try:
        async with connection() as conn:
            for name in map(config.slot_of, standbys):
                await slot_queries.create_slot(conn, name)
    except (Refused, Unavailable) as error:
        # `maintain` retries soon. The promotion itself is complete.
        log.warning("could not create the replication slots for %s: %s", ", ".join(standbys), error)


@dataclass(frozen=True, slots=True)
class OfMembers:
    """The members that need slots; see the Postgres port's method that maintains slots."""

    members: tuple[str, ...]
    fed: tuple[str, ...] = ()
    relayed: Mapping[str, int] = field(default_factory=dict[str, int])


async def keep(conn: sql.Connection, config: ServerConfig, told: OfMembers, files: Files) -> None:
    """Create, advance and drop physical slots. A standby keeps member slots only for its downstream
    members. Raises Refused, Unavailable."""
    await _drop_unwanted(conn, config, files)
    relayed = {config.slot_of(member): lsn for member, lsn in told.relayed.items()}
    of_members, fed = set(map(config.slot_of, told.members)), set(map(config.slot_of, told.fed))
    have = {s.name: s for s in await slot_queries.slots(conn)}
    idle = {s.name for s in have.values() if not s.active}
    others = set(have) - config.permanent_slots - config.ignored_slots - {ARCHIVE_SLOT}
    droppable = idle & others if "*" not in config.ignored_slots else set[str]()
    status = await status_queries.observe(conn)
    if status.in_recovery:
        for name in sorted(droppable & of_members - fed):
            await slot_queries.drop_slot(conn, name)
        for name in sorted(fed - set(have)) if config.use_slots else ():
            await slot_queries.create_slot(conn, name)
        await _advance(conn, relayed, {n: have[n] for n in idle & fed})
        return
    if not have.keys() - config.permanent_slots - {ARCHIVE_SLOT} and status.timeline in await files(
        history_files, config.data_dir
    ):
        # The server may have just been promoted, and the reply lost.
        await files(correct_fork, config.data_dir, status.timeline, config.owner)
    wanted = (of_members if config.use_slots else set[str]()) | config.permanent_slots
    lost = {name for name in wanted & idle if have[name].wal_status == "lost"}
    for name in sorted(lost | (droppable - wanted)):
        await slot_queries.drop_slot(conn, name)
    for name in sorted((wanted - set(have)) | lost):
        await slot_queries.create_slot(conn, name)
    await _advance(conn, relayed, {n: have[n] for n in idle & wanted - lost})


async def kept(conn: sql.Connection, config: ServerConfig, members: tuple[str, ...]) -> KeptSlots:
    """Return this server's slots for `members` and its configured slots. Raises Unavailable."""
    of_members = set(map(config.slot_of, members))
    wanted = of_members | config.permanent_slots | config.decoding_slots.keys()
    found = {
        name: at for name, at in (await slot_queries.positions(conn)).items() if name in wanted
    }
    own = config.slot_of(config.name) if config.use_slots else ""
    return KeptSlots(found, tuple(sorted(of_members & found.keys())), own)


async def _advance(
    conn: sql.Connection, relayed: Mapping[str, int], idle: Mapping[str, slot_queries.Slot]
) -> None:
    """Advance the slots of members that may stream elsewhere to the WAL that they need next."""
    for name in relayed.keys() & idle.keys():
        await slot_queries.move_idle(conn, idle[name], relayed[name])


async def _drop_unwanted(conn: sql.Connection, config: ServerConfig, files: Files) -> None:
    """Drop inactive slots that an agent created from the configuration, but that are no longer
    configured. Slots that users created are not dropped here."""
    left = await files(slot_files.made, config)
    for name in sorted(left - config.decoding_slots.keys() - config.permanent_slots):
        # A standby refuses to drop a copy that PostgreSQL's own synchronization has made.
        with suppress(Refused):
            if await slot_queries.drop_idle(conn, name):
                left -= {name}
                await files(slot_files.write_made, config, left)
