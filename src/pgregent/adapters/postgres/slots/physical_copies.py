"""Keeps copies of the configured physical slots on a standby, so that their consumers can continue
after a failover."""

import time
from contextlib import suppress

from pgregent.adapters.postgres import slot_files, sql
from pgregent.adapters.postgres.queries import slots as slot_queries
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.standby import upstream_host
from pgregent.ports.postgres import FOLLOWED, Upstream
from pgregent.utilities.asyncio_tasks import FileRunner
from pgregent.utilities.atomic_files import write_file

CONSUMERS = "slots-read-here"
"""The file in the state directory that lists the slots that have had a consumer in this cluster
since it became a standby cluster."""
CONSUMER_TIMEOUT = 20.0
"""Seconds for which a standby leader waits for such a consumer. After that, it treats an unused
slot as a copy of the upstream cluster's slot."""


class PhysicalCopies:
    """The physical slot copies of one standby."""

    def __init__(self, files: FileRunner) -> None:
        self._files = files
        self._idle_since: dict[str, float] = {}

    async def sync(self, config: ServerConfig, source: Upstream) -> None:
        """Update the copies of the slots on `source`: the primary, a standby leader, or that
        leader's upstream cluster. Raises Refused, Unavailable."""
        idle_since = self._idle_since
        self._idle_since = {}
        if not config.permanent_slots:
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
                await _sync_slots(own, there, config, source.name)
                if config.upstream_cluster is not None:  # This member may become the leader.
                    slots = await slot_queries.physical_slots(there)
                    await self._files(_record_consumers, config, slots)

    async def _sync_as_leader(
        self, own: sql.Connection, config: ServerConfig, source: Upstream, since: dict[str, float]
    ) -> None:
        """Both clusters may list a slot whose consumer connects to whichever has the primary."""
        for name in sorted(config.permanent_slots):
            await slot_queries.create_slot(own, name)
        here = await slot_queries.physical_slots(own)
        now = time.monotonic()
        unread = config.permanent_slots - await self._files(_record_consumers, config, here)
        self._idle_since = {name: since.get(name, now) for name in unread}
        due = [s for s in here if now - self._idle_since.get(s.name, now) > CONSUMER_TIMEOUT]
        if due and not source.host:
            # The consumer's position is unknown, but any WAL that it lacks is in the archive.
            replayed = (await status_queries.observe(own)).replay_lsn
            for slot in due:
                await slot_queries.advance(own, slot.name, max(replayed, slot.restart_lsn))
        elif due:
            async with upstream_host.session(config, source) as there:
                originals = await slot_queries.physical_slots(there)
            positions = {slot.name: slot.restart_lsn for slot in originals}
            for slot in due:
                await slot_queries.advance_idle(own, slot, positions.get(slot.name, 0))


def _record_consumers(config: ServerConfig, slots: tuple[slot_queries.Slot, ...]) -> frozenset[str]:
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


async def _sync_slots(
    own: sql.Connection, upstream: sql.Connection, config: ServerConfig, source: str
) -> None:
    """Sync the slots with `upstream`, a session on the member `source`. That member has no slot in
    its own name, so a copy from its time as a standby would never advance, and is dropped."""
    there = {s.name: s for s in await slot_queries.physical_slots(upstream)}
    here = {s.name: s for s in await slot_queries.physical_slots(own)}
    if (left := config.slot_of(source)) in config.permanent_slots & here.keys() - there.keys():
        await slot_queries.drop_idle(own, left, f"this member now follows {source}")
    for name in sorted(config.permanent_slots & there.keys()):
        copy = here.get(name)
        original = there[name]
        if copy is None:
            await slot_queries.create_slot(own, name)
        elif not copy.active:
            await slot_queries.advance_idle(own, copy, original.restart_lsn)
        elif not original.active:
            # The consumer reads from this standby: the original would keep WAL forever.
            await slot_queries.advance_idle(upstream, original, copy.restart_lsn)
