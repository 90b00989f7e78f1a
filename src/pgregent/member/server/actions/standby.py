"""Points a standby at its upstream, seals it for a vote, and completes its WAL."""

import asyncio
from dataclasses import replace
from functools import partial

from pgregent.common.ports.postgres import Upstream
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Sealed
from pgregent.core.types.register import Position
from pgregent.member.server.actions.lifecycle import ServerLifecycle
from pgregent.member.server.conf import conf_files
from pgregent.member.server.conf.conf_files import RoleSettings
from pgregent.member.server.monitor import end_of_wal
from pgregent.member.server.standby import catch_up_from_peer, wal_repair
from pgregent.member.server.standby.seal import wait_until_sealed
from pgregent.postgres.wal.records import is_record_end
from pgregent.postgres.wal.timelines import newest_history

CATCH_UP_NAME = "pgregent_catch_up"
"""The application_name of a standby that streams from another standby during an election. It is
never in synchronous_standby_names, so that standby confirms no commits."""


class StandbyActions(ServerLifecycle):
    """What a member does until it is elected."""

    async def follow(self, label: str, names: str, upstream: Upstream) -> None:
        if (end := self._observer.starting_wal_end) is not None:
            # It receives no WAL and may accept no session, but it may have streamed earlier.
            await self._wal.note_torn_record(self.config, end.lsn)
        if not self._wal.checked and not await self._wal.streams_from(self.config, upstream):
            await self._apply_role(RoleSettings(names=names))
            await self._wal.check_after_replay(self.config)
        if self._wal.needs_restart:
            await self.stop(immediate=True)
            await self.start(label, names, upstream, True, None)
        else:
            is_new = self._wal.checked  # Otherwise it streams from this upstream already.
            await self._apply_role(
                RoleSettings(label=label, names=names, upstream=upstream, sparse_segments=is_new)
            )

    async def seal(self, round_: int, names: str, read_archive: bool = False) -> Sealed:
        await self._apply_role(RoleSettings(names=names))
        archived = 0
        if read_archive:
            async with self._observer.connection() as conn:
                await wait_until_sealed(conn, self.config)
            self._observer.expect_wal()
            archived = await self._background.read_archive(self.config)
        end = await self._wal.final_end(self.config)
        await self.storage.require_for_vote()
        return self._sealed(round_, end, archived)

    def _sealed(self, round_: int, end: Position, archived: int = 0) -> Sealed:
        history = max(archived, newest_history(self.config.data_dir))
        return Sealed(
            round=round_, position=end, newest_history=history, is_record_end=is_record_end(end.lsn)
        )

    async def catch_up(
        self, round_: int, names: str, source: Upstream, until: int, later_timeline: bool = False
    ) -> Sealed:
        """Stream from `source`, a standby that keeps no slot for this member, then seal."""
        if later_timeline and not self._wal.checked:
            await self.seal(round_, names)
        # Only if it is needed: a restarted standby may accept no connections, and so lose its vote.
        if later_timeline and self._wal.needs_restart:
            await self.stop(immediate=True)
            await self.start("", names, None, True, None)
            await self._wal.final_end(self.config)
        await self._wal.keep_last_segment(self.config)
        self._wal.expect_more()
        role = RoleSettings(label=CATCH_UP_NAME, names=names, upstream=replace(source, slot=""))
        await self._files(conf_files.write_role, self.config, role)
        await self._supervisor.reload()
        await self._wal.wait_for(until)
        return await self.seal(round_, names)

    async def read_wal_end(self, round_: int) -> Sealed:
        await self._supervisor.stop_unguarded()
        end = await end_of_wal.read_end_of_wal(self.config, self._observer.primary_flush_lsn)
        await self.storage.require_for_vote(only_wal=True)
        return self._sealed(round_, end)

    async def read_wal(self, number: int, start: int, end: int) -> tuple[int, bytes]:
        """Return a segment's timeline and a byte range of it, while the server is stopped or
        sealed. Raises Refused."""
        is_sealed = self._wal.checked and self._observer.is_standby
        if self._observer.postmaster is not None and not is_sealed:
            raise Refused("cannot send WAL files while PostgreSQL is running; stream instead")
        data_dir = self.config.data_dir
        return await asyncio.to_thread(catch_up_from_peer.read_part, data_dir, number, start, end)

    async def complete_wal(self, round_: int, names: str, source: Upstream, until: int) -> Sealed:
        if self._live.role != RoleSettings(names=names):
            await self.seal(round_, names)
        if (end := await self._wal.current_end()) is None:
            raise Unavailable("postgres", "cannot add WAL: recovery is still reading local WAL")
        self._wal.expect_more()
        fetch = partial(self._hooks.fetch_wal, source.api_url)
        await catch_up_from_peer.fetch_missing_wal(self.config, self._files, fetch, end.lsn, until)
        return self._sealed(round_, await self._wal.final_end(self.config, expected=until))

    async def repair_wal(self, source: Upstream, start: int, until: Position) -> None:
        await wal_repair.repair(self.config, self._files, source, start, until)
        self.tuning.reset()
