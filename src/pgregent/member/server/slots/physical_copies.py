"""Keeps copies of the configured physical slots and of the members' slots on a standby, so that
their consumers can continue after a change of primary."""

import time
from collections.abc import Mapping, Set
from contextlib import suppress

from pgregent.common.ports.postgres import FOLLOWED, Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import WORK_FAILING
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import ServerConfig, copy_name
from pgregent.member.server.slots import member_copies, physical_rules
from pgregent.member.server.slots.disk_room import DiskRoom
from pgregent.member.server.standby import upstream_host
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries

CONSUMERS = "slots-read-here"
"""The file in the state directory that lists the slots that have had a consumer in this cluster
since it became a standby cluster."""
CONSUMER_TIMEOUT = 20.0
"""Seconds for which a standby leader waits for such a consumer. After that, it treats an unused
slot as a copy of the upstream cluster's slot."""


class PhysicalCopies:
    """The physical slot copies of one standby."""

    def __init__(self, files: FileRunner, room: DiskRoom) -> None:
        self._files = files
        self._room = room
        self._idle_since: dict[str, float] = {}
        self.followed = frozenset[str]()
        """The copies of members' slots that the last sync has compared with their originals."""
        self.problems: tuple[Problem, ...] = ()

    async def sync(self, config: ServerConfig, source: Upstream, members: tuple[str, ...]) -> None:
        """Update the copies of the slots on `source`: the primary, a standby leader, or that
        leader's upstream cluster. Raises Refused, Unavailable."""
        idle_since = self._idle_since
        self._idle_since = {}
        self.followed = frozenset[str]()
        copies_members = config.copies_member_slots and source.name != FOLLOWED
        of_members = set(map(config.slot_of, members if copies_members else ()))
        if not of_members:
            self.problems = ()
        if not (config.permanent_slots or of_members):
            await self._room.review(config, {}, 0)
            return
        await self._files(slot_files.add_created, config, config.permanent_slots)
        async with config.local_session() as own:
            for slot in await slot_queries.physical_slots(own):
                if slot.name in config.permanent_slots and slot.wal_status == "lost":
                    await slot_queries.drop_idle(own, slot.name, slot_queries.LOST_WAL)
            if source.name == FOLLOWED:
                await self._sync_as_leader(own, config, source, idle_since)
                return
            async with upstream_host.session(config, source) as there:
                originals = await slot_queries.physical_slots_by_name(there)
                await self._review_dropped(own, config, originals, of_members)
                await _sync_permanent(
                    own, there, originals, config, source.name, dropped=self._room.dropped.keys()
                )
            if config.upstream_cluster is not None:  # This member may become the leader.
                await self._files(record_consumers, config, tuple(originals.values()))
            if of_members:
                await self._sync_members(own, originals, of_members, config.slot_of(source.name))

    async def _review_dropped(
        self,
        own: sql.Connection,
        config: ServerConfig,
        originals: Mapping[str, slot_queries.Slot],
        of_members: Set[str],
    ) -> None:
        names = config.permanent_slots | of_members
        needed = {name: physical_rules.needed_lsn(originals, name) for name in names}
        needed |= {copy_name(name): needed[name] for name in of_members}
        await self._room.review(config, needed, (await status_queries.observe(own)).replay_lsn)

    async def _sync_members(
        self,
        own: sql.Connection,
        originals: Mapping[str, slot_queries.Slot],
        names: Set[str],
        of_source: str,
    ) -> None:
        """Create and advance the copies of the members' slots `names`. The source has no slot for
        itself. After a failover it needs the WAL from the fork on: a rewind keeps its older WAL."""
        status = await status_queries.observe(own)
        if not status.in_recovery:
            return
        needed = {name: physical_rules.needed_lsn(originals, name) for name in names}
        if of_source in names:
            needed[of_source] = status.replay_lsn
        reserved = await member_copies.reserved_slots(own)
        await member_copies.make_room(own, reserved)
        here = await slot_queries.physical_slots_by_name(own)
        wanted = {name: lsn for name, lsn in needed.items() if lsn and name not in here}
        lacking: list[str] = []
        for name in sorted(wanted, key=lambda name: (wanted[name], name)):
            if (copy := here.get(copy_name(name))) is not None:
                await slot_queries.advance_idle(own, copy, min(wanted[name], status.replay_lsn))
            elif copy_name(name) in self._room.dropped:
                continue
            elif await slot_queries.free_slots(own) > reserved:
                await slot_queries.create_slot(own, copy_name(name))
            else:
                lacking.append(name)
        self.followed = frozenset(map(copy_name, wanted))
        text = (
            f"could not copy the members' replication slots {', '.join(sorted(lacking))}, so this "
            "standby keeps no WAL for those members: raise max_replication_slots"
        )
        self.problems = (Problem(kind=WORK_FAILING, text=text),) if lacking else ()

    async def _sync_as_leader(
        self, own: sql.Connection, config: ServerConfig, source: Upstream, since: dict[str, float]
    ) -> None:
        """Both clusters may list a slot whose consumer connects to whichever has the primary."""
        for name in sorted(config.permanent_slots):
            await slot_queries.create_slot(own, name)
        here = await slot_queries.physical_slots(own)
        now = time.monotonic()
        unread = config.permanent_slots - await self._files(record_consumers, config, here)
        self._idle_since = {name: since.get(name, now) for name in unread}
        due = [s for s in here if now - self._idle_since.get(s.name, now) > CONSUMER_TIMEOUT]
        replayed = (await status_queries.observe(own)).replay_lsn
        positions: dict[str, int] = {}
        if due and not source.host:
            # The consumer's position is unknown, but any WAL that it lacks is in the archive.
            for slot in due:
                await slot_queries.advance(own, slot.name, max(replayed, slot.restart_lsn))
        elif due:
            async with upstream_host.session(config, source) as there:
                originals = await slot_queries.physical_slots_by_name(there)
            positions = {name: physical_rules.needed_lsn(originals, name) for name in unread}
            for slot in due:
                await slot_queries.advance_idle(own, slot, positions[slot.name])
        if due or not unread:
            await self._room.review(config, positions, replayed)


def followers(config: ServerConfig, downstream: tuple[str, ...], upstream: Upstream) -> Set[str]:
    """Return the slots of a standby that retain the same WAL as a slot of another server, under the
    same name. Those of a standby leader's own members and consumers are originals. Blocks."""
    if upstream.name == FOLLOWED:
        return config.permanent_slots - record_consumers(config, ())
    return config.permanent_slots | set(map(config.slot_of, downstream))


def record_consumers(config: ServerConfig, slots: tuple[slot_queries.Slot, ...]) -> frozenset[str]:
    """Add the active ones of `slots` to CONSUMERS, and return all names in that file."""
    file = config.state_dir / CONSUMERS
    before = frozenset[str]()
    with suppress(FileNotFoundError):
        before = frozenset(file.read_text().split())
    active = config.permanent_slots & {slot.name for slot in slots if slot.active}
    # Just after a demotion, the other cluster is still using the slot that connects the two.
    names = before | (active - {config.upstream_cluster.slot if config.upstream_cluster else ""})
    if names != before:
        write_file(file, "".join(f"{name}\n" for name in sorted(names)))
    return names


def forget_consumers(config: ServerConfig) -> None:
    """Remove CONSUMERS if this is no longer a standby cluster."""
    if config.upstream_cluster is None:
        (config.state_dir / CONSUMERS).unlink(missing_ok=True)


async def _sync_permanent(
    own: sql.Connection,
    upstream: sql.Connection,
    there: Mapping[str, slot_queries.Slot],
    config: ServerConfig,
    source: str,
    *,
    dropped: Set[str],
) -> None:
    """Sync the configured slots with those `there`, on the member `source`, where `upstream` is a
    session. That member has no slot in its own name, so a copy from its time as a standby would
    never advance, and is dropped. The copies that were `dropped` for room are not created."""
    here = await slot_queries.physical_slots_by_name(own)
    if (left := config.slot_of(source)) in config.permanent_slots & here.keys() - there.keys():
        await slot_queries.drop_idle(own, left, f"this member now follows {source}")
    for name in sorted(config.permanent_slots & there.keys()):
        copy = here.get(name)
        original = there[name]
        if copy is None:
            if name not in dropped:
                await member_copies.create_slot(own, name)
        elif not copy.active:
            await slot_queries.advance_idle(own, copy, original.restart_lsn)
        elif not original.active:
            # The consumer reads from this standby: the original would keep WAL forever.
            await slot_queries.advance_idle(upstream, original, copy.restart_lsn)
