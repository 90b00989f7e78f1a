"""Keeps the slots that agents have made for others from filling a disk.

A user's slot may fill the primary's disk, and a standby with a copy of it must then be able to take
over. That matters more than the clone or base backup that a copy's consumer may need instead. The
primary itself gives up only the slots of members.
"""

import asyncio
import logging
import shutil
from collections.abc import Mapping, Set
from contextlib import suppress

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities import state_files
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.sizes import format_size
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import SLOT_COPY_DROPPED
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.slots import physical_rules
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries.retained_wal import retention

FILE = "dropped-slot-copies.json"
"""In the state directory: the copies that were dropped, each with the replay LSN at that time."""
RESTARTPOINT_TIME = 1800.0
"""Seconds after which it is reported that no restartpoint has removed a dropped copy's WAL."""
RESTARTPOINT_EVERY = 1.0

log = logging.getLogger("pgregent")


class DiskRoom:
    """The slots that one server has given up. Methods raise Refused, Unavailable."""

    def __init__(self, files: FileRunner, runner: Runner) -> None:
        self._files = files
        plan = WorkPlan(
            name="removing the WAL of dropped replication slots",
            time_limit=RESTARTPOINT_TIME,
            is_excused=lambda: True,  # A server that does not answer has findings of its own.
        )
        self._removal = runner.add(plan)
        self._is_loaded = False
        self.dropped: Mapping[str, int] = {}
        """The content of FILE."""
        self._awaited_redo = 0
        """A restartpoint beyond this LSN removes the WAL of the dropped copies; 0 if one has."""

    async def drop_copies(
        self, conn: sql.Connection, dirs: Directories, followers: Set[str]
    ) -> None:
        """Drop what `physical_rules.copies_beyond_room` names."""
        await self._load(dirs)
        slots = await slot_queries.physical_slots(conn)
        here = await retention(conn)
        if not here.in_recovery:
            return  # It has just been promoted, so its slots are the originals.
        _, free = await self._files(_size_and_free, dirs)
        for slot in physical_rules.copies_beyond_room(slots, followers, here, free):
            await self._save(dirs, {**self.dropped, slot.name: here.wal_end})
            await self._drop(conn, slot, free)

    async def drop_members_slots(
        self, conn: sql.Connection, config: ServerConfig, members: Set[str]
    ) -> None:
        """Drop what `physical_rules.members_beyond_room` names, and free its space."""
        slots = await slot_queries.physical_slots(conn)
        here = await retention(conn)
        size, free = await self._files(_size_and_free, config)
        for slot in physical_rules.members_beyond_room(slots, members, here, free=free, size=size):
            await self._drop(conn, slot, free)
        self.start_removal(config, None)

    async def _drop(self, conn: sql.Connection, slot: slot_queries.Slot, free: int) -> None:
        retained = (await retention(conn)).wal_end - slot.restart_lsn
        why = (
            f"it retained {format_size(retained)} of WAL, and the disk has only "
            f"{format_size(free)} free"
        )
        await slot_queries.drop_slot(conn, slot.name, why)
        self._awaited_redo = (await retention(conn)).redo_lsn

    def start_removal(self, config: ServerConfig, primary: Upstream | None) -> None:
        """Free the space of the dropped slots. `primary` is None if it is this server, or another
        cluster's."""
        if self._awaited_redo:
            self._removal.start(self._remove_wal, config, primary)

    async def _remove_wal(self, config: ServerConfig, primary: Upstream | None) -> None:
        """Only a restartpoint removes WAL, and each needs a new checkpoint of the primary."""
        if primary is not None:
            await _request_checkpoint(config, primary)
        async with config.local_session() as conn:
            while True:
                await promotion_queries.checkpoint(conn, timeout=RESTARTPOINT_TIME)
                if (await retention(conn)).redo_lsn != self._awaited_redo:
                    break
                await asyncio.sleep(RESTARTPOINT_EVERY)
        self._awaited_redo = 0

    async def review(self, dirs: Directories, needed: Mapping[str, int], replay_lsn: int) -> None:
        """Allow copies again; see `physical_rules.still_dropped`."""
        await self._load(dirs)
        await self._save(dirs, physical_rules.still_dropped(self.dropped, needed, replay_lsn))

    @property
    def problems(self) -> tuple[Problem, ...]:
        if not self.dropped:
            return ()
        text = (
            f"dropped the slot copies {', '.join(sorted(self.dropped))}, whose WAL would have "
            "filled this standby's disk; if it takes over, their consumers will lack WAL"
        )
        return (Problem(kind=SLOT_COPY_DROPPED, text=text),)

    async def _load(self, dirs: Directories) -> None:
        if not self._is_loaded:
            saved = await self._files(state_files.load, dirs.state_dir / FILE, dict[str, int])
            self.dropped = saved or {}
            self._is_loaded = True

    async def _save(self, dirs: Directories, dropped: Mapping[str, int]) -> None:
        if dropped == self.dropped:
            return
        self.dropped = dropped
        try:
            await self._files(state_files.save, dirs.state_dir / FILE, dropped)
        except Refused as error:  # A full disk must not keep a copy from being dropped.
            log.warning("could not save the list of dropped slot copies: %s", error)


def _size_and_free(dirs: Directories) -> tuple[int, int]:
    with file_errors("could not measure the free space for WAL"):
        usage = shutil.disk_usage(dirs.data_dir / "pg_wal")
    return usage.total, usage.free


async def _request_checkpoint(config: ServerConfig, primary: Upstream) -> None:
    """The checkpoint goes on after the session's end. Without it, the next regular one will do."""
    try:
        with suppress(Unavailable):
            async with config.remote_session(primary) as conn:
                await promotion_queries.checkpoint(conn, timeout=2.0)
    except Refused as error:
        log.warning("could not request a checkpoint on %s: %s", primary.name, error)
