"""Copies the primary's logical slots into the data directory of a stopped standby.

Until the standby's feedback arrives, the primary could remove catalog rows that a copy needs, if
its original advances. A slot retains such rows for the whole server, so one temporary slot, the
pin, prevents that for all copies. A primary without a free slot gets no pin, because the copies
are needed all the same: the rows matter only until a copy's first advance, seconds later.
"""

import asyncio
import logging
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.archive import restore_command
from pgregent.member.server.archive.restore_command import Primary
from pgregent.member.server.server_config import COPY_PREFIX, ServerConfig
from pgregent.member.server.settings import SlotSettings
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries.slots import LogicalSlot
from pgregent.postgres.wal.timelines import oldest_segment

MAX_FETCHED_BYTES = 1 << 30
"""The most WAL that is fetched for one slot."""
HOLD_TIMEOUT = 60.0
"""The most seconds for which the primary keeps the pin."""
FEEDBACK_HOPS = 3
"""The most servers between a standby and the primary: a cascading member of a standby cluster has
its own upstream and the standby leader, which may stream from a standby of the first cluster."""
FEEDBACK_POLL = 0.2

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class Room:
    """What decides whether a standby can have another slot."""

    limit: int
    """max_replication_slots at its next start. PostgreSQL does not start with more slots."""
    logical: frozenset[str]
    physical: Mapping[str, int]
    """Its physical slots, each with its restart_lsn."""
    needed_as_primary: int
    """The number of physical slots that it would need after a promotion."""

    def displaced_by(self, name: str) -> list[str]:
        """Return the copies of members' slots that have to make way for this logical slot, which
        are those that retain the least WAL. Raises Refused if it does not fit."""
        if name in self.logical:
            return []
        if name in self.physical:
            raise Refused("this standby has a physical slot of that name: drop it")
        copies = [slot for slot in self.physical if slot.startswith(COPY_PREFIX)]
        logical = len(self.logical) + 1
        needed = logical + max(len(self.physical) - len(copies), self.needed_as_primary)
        if needed > self.limit:
            raise Refused(
                f"max_replication_slots is {self.limit}, which leaves no room for it: raise that "
                "with `pgregent edit-config --pg`"
            )
        excess = max(0, logical + len(self.physical) - self.limit)
        return sorted(copies, key=lambda slot: -self.physical[slot])[:excess]


@dataclass(frozen=True, slots=True, kw_only=True)
class Copy:
    """What a stopped standby needs to have a logical slot."""

    name: str
    state: bytes
    snapshot: bytes | None
    """See slot_queries.read_snapshot."""
    segments: range
    """The WAL segments that the slot needs from before the standby's oldest one."""
    displaced: list[str]


def in_order(settings: SlotSettings, slots: Iterable[LogicalSlot]) -> list[str]:
    """Return the names in the order of copying, which matters if room or time runs out: the listed
    slots first, and then those that need the least WAL."""
    ordered = sorted(slots, key=lambda s: (s.name not in settings.logical_slots, -s.restart_lsn))
    return [slot.name for slot in ordered]


async def plan_copy(config: ServerConfig, primary: Primary, name: str, files: FileRunner) -> Copy:
    """Read the primary's slot. Raises Refused if it cannot be copied, Unavailable."""
    room = await _room(config, primary, files)
    displaced = room.displaced_by(name)
    state, snapshot = await _read_slot(primary.conn, name)
    first = slot_state.restart_lsn(state) // primary.segment_size
    segments = range(first, await files(oldest_segment, config.data_dir) or first)
    most = MAX_FETCHED_BYTES // primary.segment_size
    if len(segments) > most:
        raise Refused(
            f"the slot needs more than {most} WAL segments that only {primary.name} has: "
            "let its consumer catch up"
        )
    return Copy(name=name, state=state, snapshot=snapshot, segments=segments, displaced=displaced)


async def _room(config: ServerConfig, primary: Primary, files: FileRunner) -> Room:
    logical, physical = await files(slot_state.slots_at_start, config.data_dir)
    # The physical slots of an upstream cluster say nothing about this one's.
    there = () if config.upstream_cluster else await slot_queries.physical_slots(primary.conn)
    return Room(
        limit=int(config.all_parameters(config.name)["max_replication_slots"]),
        logical=logical,
        physical=physical,
        needed_as_primary=sum(not slot.name.startswith(COPY_PREFIX) for slot in there),
    )


async def _read_slot(conn: sql.Connection, name: str) -> tuple[bytes, bytes | None]:
    """Return a slot's state and its snapshot. A missing snapshot counts only if the slot has not
    advanced meanwhile, because a checkpoint may then have removed it."""
    state = await slot_queries.read_state(conn, name)
    while True:
        start = slot_state.restart_lsn(state)
        if (snapshot := await slot_queries.read_snapshot(conn, start)) is not None:
            return state, snapshot
        state = await slot_queries.read_state(conn, name)
        if slot_state.restart_lsn(state) == start:
            return state, None


async def install_copies(
    config: ServerConfig, source: Upstream, names: Iterable[str], files: FileRunner
) -> None:
    """Copy these slots, and log those that cannot be copied. Raises Refused, Unavailable."""
    async with restore_command.primary_session(config, source) as primary:
        for name in names:
            try:
                copy = await plan_copy(config, primary, name, files)
                await _fetch_wal(config, primary, copy.segments)
                await files(_write, config, copy)
            except (Refused, Unavailable) as error:
                log.warning("could not copy logical slot %s: %s", name, error)


async def _fetch_wal(dirs: Directories, primary: Primary, segments: range) -> None:
    for number in reversed(segments):  # An interruption leaves no gap.
        path = dirs.data_dir / "pg_wal" / primary.segment_name(number)
        size = primary.segment_size
        if not await restore_command.download(dirs, primary, path, size, archived=True):
            raise Refused(f"{primary.name} has removed {path.name}")


def _write(dirs: Directories, copy: Copy) -> None:
    for name in copy.displaced:
        slot_state.remove(dirs, name)
        log.warning("dropped replication slot %s: max_replication_slots is too low", name)
    if copy.snapshot is not None:
        file = slot_queries.snapshot_name(slot_state.restart_lsn(copy.state))
        write_file(dirs.data_dir / "pg_logical" / "snapshots" / file, copy.snapshot, dirs.owner)
    slot_state.install(dirs, copy.name, copy.state)


async def wait_for_feedback(config: ServerConfig, primary: sql.Connection) -> None:
    """Wait until this standby's feedback protects its copies. That is visible on the primary only
    for a direct standby; in a cascade, each server forwards it within its status interval. Raises
    Refused, Unavailable."""
    until = float("inf")
    while time.monotonic() < until:
        interval, xmin = await _feedback(config)
        if interval:
            if await slot_queries.has_catalog_xmin(primary, config.slot_of(config.name), xmin):
                return
            until = min(until, time.monotonic() + FEEDBACK_HOPS * interval)
        await asyncio.sleep(FEEDBACK_POLL)


async def _feedback(instance: Instance) -> tuple[float, str | None]:
    """Return the seconds between this standby's reports to its upstream, which are 0 while it sends
    none, and the catalog_xmin that it reports."""
    with suppress(Refused, Unavailable):
        async with instance.local_session() as conn:
            interval = await slot_queries.feedback_interval(conn)
            return interval, await slot_queries.oldest_catalog_xmin(conn)
    return 0.0, None
