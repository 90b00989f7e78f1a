"""Maintains all replication slots of one member, in any role."""

import logging
import time
from collections.abc import Set
from dataclasses import replace

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.monitor.observer import Observer
from pgregent.adapters.postgres.queries import slots as slot_queries
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ARCHIVE_SLOT, ServerConfig
from pgregent.adapters.postgres.slots import member_copies, physical, physical_copies
from pgregent.adapters.postgres.slots.logical import LogicalSlots, are_in_use
from pgregent.adapters.postgres.slots.logical_copies import LogicalCopies
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import SLOT_MISSING, WORK_FAILING
from pgregent.periodic.runner import Runner
from pgregent.periodic.work import Plan
from pgregent.ports.postgres import KeptSlots, Upstream
from pgregent.utilities.asyncio_tasks import FileRunner

REPORTED_AFTER = 30.0
"""Seconds before a member reports that it fails to update its slots, or their copies."""
QUIET_SYNC_EVERY = 30.0
"""Seconds between updates of the copies of members' slots while nothing changes on the standby.
Each update takes a login on the primary."""

log = logging.getLogger("pgregent")


class _IdleSlots:
    """Drops unused physical slots on a standby. Each would retain WAL until the disk is full and,
    with hot_standby_feedback, also hold back VACUUM on the primary.

    A former primary has such slots: for pg_receivewal, which now reads from the new primary, or for
    removed members. Patroni drops them at once. Here they stay for `member_slots_ttl`, in case a
    program that reads from this standby comes back. The copy of a member's slot stays as long while
    its original is gone or out of reach.
    """

    def __init__(self) -> None:
        self._since: dict[str, float] = {}

    async def drop_expired(
        self, conn: sql.Connection, config: ServerConfig, kept: Set[str]
    ) -> None:
        """Drop the slots that have been inactive for too long, except `kept`: the slots of members
        that stream from here, and the copies that advance. Raises Refused, Unavailable."""
        now = time.monotonic()
        kept = kept | config.permanent_slots | config.ignored_slots
        slots = await slot_queries.physical_slots(conn)
        idle = {slot.name for slot in slots if not slot.active} - kept - {ARCHIVE_SLOT}
        if "*" in config.ignored_slots:
            idle = set(filter(member_copies.is_copy, idle))
        self._since = {name: self._since.get(name, now) for name in idle}
        for name, since in sorted(self._since.items()):
            if now - since >= config.slot_ttl:
                why = f"unused on this standby for {now - since:.0f} s"
                if not member_copies.is_copy(name):
                    why += f"; {slot_queries.HOW_TO_KEEP}"
                await slot_queries.drop_idle(conn, name, why)


class MemberSlots:
    """The other members' slots, the logical slots of a primary, and a standby's copies."""

    def __init__(self, observer: Observer, files: FileRunner, runner: Runner) -> None:
        self._observer = observer
        # A server that does not answer has findings of its own.
        plan = Plan(
            name="maintaining the members' replication slots",
            report_after=REPORTED_AFTER,
            is_excused=lambda: True,
        )
        self._upkeep = runner.add(plan)
        self._files = files
        self._idle = _IdleSlots()
        self._physical_copies = physical_copies.PhysicalCopies(files)
        self.logical = LogicalSlots(files)
        self.logical_copies = LogicalCopies(files)
        self.kept = KeptSlots()
        self._error = ""
        """Why the last update of the copies failed."""
        self._failing_since = 0.0
        self._synced: object = None
        """The inputs of the last successful update of the physical copies."""
        self._synced_at = 0.0

    async def maintain_member_slots(
        self, config: ServerConfig, members: physical.SlotMembers, standby: bool
    ) -> None:
        """Create, advance and drop the members' slots. Raises Refused, Unavailable."""
        try:
            await self._maintain(config, members, standby)
        except (Refused, Unavailable) as error:
            self._upkeep.note_result(error)
            raise
        self._upkeep.note_result(None)

    async def _maintain(
        self, config: ServerConfig, members: physical.SlotMembers, standby: bool
    ) -> None:
        async with self._observer.connection() as conn:
            await physical.maintain(conn, config, members, self._files)
            self.kept = await physical.slot_positions(conn, config, members.members)
            if standby:
                in_use = set(map(config.slot_of, members.downstream))
                await self._idle.drop_expired(conn, config, in_use | self._physical_copies.followed)
        await self._files(physical_copies.forget_consumers, config)

    async def sync_copies(
        self,
        config: ServerConfig,
        members: tuple[str, ...],
        upstream: Upstream,
        publisher: Upstream,
    ) -> str:
        """Update a standby's copies of the physical slots of `upstream` and the logical slots of
        `publisher`. Return the reason if the server needs a restart, otherwise ""."""
        restart = ""
        try:
            try:
                await self._sync_physical(config, members, upstream)
            finally:
                restart = await self.logical_copies.sync(config, publisher)
            self._error = ""
        except (Refused, Unavailable) as error:
            reason = error.reason if isinstance(error, Unavailable) else str(error)
            if reason != self._error:
                log.warning("could not update the copies of the primary's slots: %s", reason)
            if not self._error:
                self._failing_since = time.monotonic()
            self._error = reason
        return restart

    async def _sync_physical(
        self, config: ServerConfig, members: tuple[str, ...], upstream: Upstream
    ) -> None:
        situation = (members, upstream, config, await self._situation())
        is_recent = time.monotonic() - self._synced_at < QUIET_SYNC_EVERY
        if situation == self._synced and is_recent and not config.permanent_slots:
            return
        self._synced = None
        await self._physical_copies.sync(config, upstream, members)
        self._synced = situation
        self._synced_at = time.monotonic()

    async def _situation(self) -> tuple[int, frozenset[str]]:
        """Return the WAL segment that this standby replays, and the names of its physical slots."""
        async with self._observer.connection() as conn:
            status = await status_queries.observe(conn)
            names = frozenset(await slot_queries.physical_slots_by_name(conn))
        return status.replay_lsn // status.wal_segment_size, names

    def with_slot_status(self, config: ServerConfig, seen: Postgres) -> Postgres:
        """Return `seen` with the usable logical slots and the slot problems added. Blocks."""
        if seen.state is PgState.PRIMARY:
            self.logical_copies.report_unlisted(config)
        if not seen.streaming:  # The primary may be down, which is not a slot problem.
            self._failing_since = time.monotonic()
        if seen.state is not PgState.STANDBY:
            found = self.logical.problems if seen.state is PgState.PRIMARY else ()
            return replace(seen, logical_slots=self.logical.names(config), problems=found)
        end = max(seen.replay_lsn, seen.position.lsn) if seen.position else 0
        names, lacks, found = self.logical_copies.status(config, end)
        found += self._physical_copies.problems
        if self._error and time.monotonic() - self._failing_since > REPORTED_AFTER:
            kind = SLOT_MISSING if config.permanent_slots or are_in_use(config) else WORK_FAILING
            text = (
                "could not create or advance the copies of the primary's slots, so they retain "
                f"WAL on this standby: {self._error}"
            )
            found += (Problem(kind=kind, text=text),)
        return replace(seen, logical_slots=names, lacks_slots=lacks, problems=found)
