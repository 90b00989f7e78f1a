"""Keeps the replication slots that the core asks for."""

from collections.abc import Mapping
from dataclasses import replace

from pgregent.common.ports.postgres import Upstream
from pgregent.core.errors import Refused
from pgregent.member.server.actions.lifecycle import ServerLifecycle
from pgregent.member.server.slots import physical


class SlotActions(ServerLifecycle):
    """For a primary and a standby alike."""

    def name_slots(self, plain: bool) -> None:
        self.config = replace(self.config, plain_slots=plain)

    async def keep_slots(
        self,
        members: tuple[str, ...],
        downstreams: tuple[str, ...] = (),
        cascading: Mapping[str, int] = frozendict(),
        primary: Upstream | None = None,
    ) -> None:
        self._primary = primary
        if primary is not None and self.config.upstream_cluster is None:
            await self._files(self.slots.logical_copies.report_unlisted, self.config)
        of_members = physical.SlotMembers(
            members=members, downstream=downstreams, cascaded_lsns=cascading
        )
        upstream = self._live.role.upstream
        try:
            await self.slots.maintain_member_slots(self.config, of_members, upstream)
        except Refused:  # For example, no slot is free. Consumers need protection all the same.
            await self._keep_consumers_slots(members)
            raise
        await self._keep_consumers_slots(members)

    async def _keep_consumers_slots(self, members: tuple[str, ...]) -> None:
        if (upstream := self._root_upstream()) is None:
            await self.slots.maintain_logical_slots(self.config)
            return
        publisher = self._publisher(upstream)
        if why := await self.slots.sync_copies(self.config, members, upstream, publisher):
            self._hooks.request_restart(why)

    async def end_walsender(self, member: str, pid: int, flush_lsn: int) -> None:
        async with self._observer.connection() as conn:
            await physical.end_walsender(conn, self.config.slot_of(member), pid, flush_lsn)
