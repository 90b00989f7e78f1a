"""Maintains all replication slots of one member, in any role."""

import logging
import time
from collections.abc import Mapping
from dataclasses import replace

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.postgres import FOLLOWED, KeptSlots, Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import SLOT_MISSING, WORK_FAILING
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.slots import physical, physical_copies, physical_rules
from pgregent.member.server.slots.disk_room import DiskRoom
from pgregent.member.server.slots.logical import LogicalSlots, are_in_use
from pgregent.member.server.slots.logical_copies import LogicalCopies
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries

REPORTED_AFTER = 30.0
"""Seconds before a member reports that it fails to update its slots, or their copies."""
QUIET_SYNC_EVERY = 30.0
"""Seconds between updates of the copies of members' slots while nothing changes on the standby.
Each update takes a login on the primary."""

log = logging.getLogger("pgregent")


class IdleSlots:
    """Gives a standby's unused slots `member_slots_ttl` before they are dropped, in case a consumer
    or a copy's original comes back."""

    def __init__(self) -> None:
        self._since: dict[str, float] = {}

    def expired(self, unused: Mapping[str, str], ttl: float, now: float) -> dict[str, str]:
        """Return those of the `unused` slots that have been so for `ttl`, with their reasons."""
        self._since = {name: self._since.get(name, now) for name in unused}
        return {name: unused[name] for name, since in self._since.items() if now - since >= ttl}


class SyncFailure:
    """Why a standby could not update its copies, and since when."""

    def __init__(self) -> None:
        self._reason = ""
        self._since = 0.0

    def note(self, reason: str, now: float) -> None:
        """Record the result of an update; an empty `reason` is a success."""
        if reason and reason != self._reason:
            log.warning("could not update the copies of the primary's slots: %s", reason)
        if not self._reason:
            self._since = now
        self._reason = reason

    def excuse(self, now: float) -> None:
        """Do not count the time so far."""
        self._since = now

    def problems(self, config: ServerConfig, now: float) -> tuple[Problem, ...]:
        """Blocks."""
        if not self._reason or now - self._since <= REPORTED_AFTER:
            return ()
        kind = SLOT_MISSING if config.permanent_slots or are_in_use(config) else WORK_FAILING
        text = (
            "could not create or advance the copies of the primary's slots, so they retain "
            f"WAL on this standby: {self._reason}"
        )
        return (Problem(kind=kind, text=text),)


class MemberSlots:
    """The other members' slots, the logical slots of a primary, and a standby's copies."""

    def __init__(self, observer: Observer, files: FileRunner, runner: Runner) -> None:
        self._observer = observer
        # A server that does not answer has findings of its own.
        plan = WorkPlan(
            name="maintaining the members' replication slots",
            report_after=REPORTED_AFTER,
            is_excused=lambda: True,
        )
        self._upkeep = runner.add(plan)
        self._logical_upkeep = runner.add(
            WorkPlan(name="maintaining the logical replication slots", report_after=REPORTED_AFTER)
        )
        self._files = files
        self._idle = IdleSlots()
        self._room = DiskRoom(files, runner)
        self._physical_copies = physical_copies.PhysicalCopies(files, self._room)
        self.logical = LogicalSlots(files)
        self.logical_copies = LogicalCopies(files)
        self.kept = KeptSlots()
        self._failure = SyncFailure()
        self._synced: object = None
        """The inputs of the last successful update of the physical copies."""
        self._synced_at = 0.0

    async def maintain_member_slots(
        self, config: ServerConfig, members: physical.SlotMembers, upstream: Upstream | None
    ) -> None:
        """Create, advance and drop the members' slots. A primary has no `upstream`. Raises Refused,
        Unavailable."""
        if upstream is not None:
            self._logical_upkeep.withdraw()
        try:
            await self._maintain(config, members, upstream)
        except (Refused, Unavailable) as error:
            self._upkeep.note_result(error)
            raise
        self._upkeep.note_result(None)

    async def maintain_logical_slots(self, config: ServerConfig) -> None:
        """Maintain a primary's logical slots, and report a lasting failure. That needs a new
        session, which a server may refuse although it answers the agent. Raises Refused,
        Unavailable."""
        try:
            await self.logical.maintain(config)
        except (Refused, Unavailable) as error:
            self._logical_upkeep.note_result(error)
            raise
        self._logical_upkeep.note_result(None)

    async def _maintain(
        self, config: ServerConfig, members: physical.SlotMembers, upstream: Upstream | None
    ) -> None:
        async with self._observer.connection() as conn:
            if upstream is None:
                await self._room.review(config, {}, 0)
                of_members = set(map(config.slot_of, members.members)) - config.permanent_slots
                await self._room.drop_members_slots(conn, config, of_members)
            else:  # This comes first, because the rest can keep failing.
                followers = await self._files(
                    physical_copies.followers, config, members.downstream, upstream
                )
                await self._room.drop_copies(conn, config, followers)
            owners = await physical.maintain(conn, config, members, self._files)
            self.kept = await physical.slot_positions(conn, config, members.members)
            if upstream is not None:
                await self._drop_expired(conn, config, owners)
        await self._files(physical_copies.forget_consumers, config)

    async def _drop_expired(
        self, conn: sql.Connection, config: ServerConfig, owners: physical_rules.Owners
    ) -> None:
        slots = await slot_queries.physical_slots_by_name(conn)
        followed = self._physical_copies.followed
        unused = physical_rules.expiring_on_standby(config, slots, owners, followed)
        for name, why in self._idle.expired(
            unused, config.slots.slot_ttl, time.monotonic()
        ).items():
            await slot_queries.drop_idle(conn, name, why)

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
        reason = ""
        self._room.start_removal(config, None if publisher.name == FOLLOWED else publisher)
        try:
            try:
                await self._sync_physical(config, members, upstream)
            finally:
                restart = await self.logical_copies.sync(config, publisher)
        except (Refused, Unavailable) as error:
            reason = error.reason if isinstance(error, Unavailable) else str(error)
        self._failure.note(reason, time.monotonic())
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
            self._failure.excuse(time.monotonic())
        if seen.state is not PgState.STANDBY:
            found = self.logical.problems if seen.state is PgState.PRIMARY else ()
            return replace(seen, logical_slots=self.logical.names(config), problems=found)
        end = max(seen.replay_lsn, seen.position.lsn) if seen.position else 0
        names, lacks, found = self.logical_copies.status(config, end)
        found += self._physical_copies.problems + self._room.problems
        found += self._failure.problems(config, time.monotonic())
        return replace(seen, logical_slots=names, lacks_slots=lacks, problems=found)
