"""Promotes a standby, and sets which standbys the primary's commits wait for."""

from pgregent.common.utilities.asyncio_tasks import Poll
from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused
from pgregent.core.events import Promoted
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.types.register import Position
from pgregent.member.server.actions.lifecycle import ServerLifecycle
from pgregent.member.server.conf.conf_files import RoleSettings
from pgregent.member.server.control.live_config import RELOAD_TIMEOUT
from pgregent.member.server.promotion import promotion, unlogged_sequences
from pgregent.member.server.saved import slot_files
from pgregent.member.server.slots import logical, physical
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.queries import barrier as barrier_queries
from pgregent.postgres.queries import config as config_queries
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.wal.timelines import correct_fork, newest_history

BARRIER_TIMEOUT = 10.0


class PrimaryActions(ServerLifecycle):
    """What a member does once it is elected."""

    async def promote(
        self,
        term: int,
        names: str,
        standbys: tuple[str, ...] = (),
        sent: int = 0,
        accepts_loss: bool = False,
        *,
        logical_slots: frozenset[str] = frozenset(),
        missing_wal: MissingWal = MissingWal.NONE,
    ) -> Promoted:
        config = self.config
        await self.storage.require_for_vote()
        await self._supervisor.watchdog.require(await self._supervisor.connect(), config.watchdog)
        newest = newest_history(config.data_dir)
        self._supervisor.is_standby = False
        if newest >= term:
            raise Refused(f"cannot promote to timeline {term}: timeline {newest} already exists")
        last_fork_lsn = await self._files(promotion.fill_history_below, config, term)
        await self._files(slot_files.add_tracked, config, logical_slots)
        await self.subscription_gaps.note_promotion(term, missing_wal)
        has_consumers = await self._files(logical.are_in_use, config)
        locked_at = self._observer.locked_wal_end
        if has_consumers:
            sent = max(sent, self._observer.upstream_lsn)
            unusable = ()
            if locked_at is not None:
                unusable = await self._files(
                    slot_state.logical_slots_after, config.data_dir, locked_at.lsn
                )
            noted = slot_files.Promotion(
                timeline=term, sent=sent, accepts_loss=accepts_loss, unusable=unusable
            )
            await self._files(slot_files.save_promotion, config, noted)
        if has_consumers or locked_at or not await self._has_promotion_settings(names):
            role = RoleSettings(names=names)
            await self._apply_role(role, no_apply_delay=True, read_only=has_consumers)
        await self._stall_reports.begin(names)
        if locked_at is not None:
            has_unlogged = await self._prepare_unlogged(locked_at)
            await self._files(write_file, config.data_dir / "promote", "", config.owner)
            await (await self._supervisor.connect()).signal("USR1")
            timeline = await promotion.await_end_of_recovery(self._observer)
            early = False
            fork = await self._files(correct_fork, config.data_dir, timeline, config.owner)
        else:
            async with self._observer.connection(sealed=True) as conn:
                status = await promotion.finish_replay(conn, self._observer, self._replay)
                if has_consumers:
                    await logical.drop_copies_beyond_wal(conn, config.slots)
                replayed = Position(max(1, newest), status.replay_lsn)
                has_unlogged = await self._prepare_unlogged(replayed)
                early = config.slots.use_slots and promotion.can_stream_during_promotion(
                    status, last_fork_lsn
                )
                slots = [config.slot_of(name) for name in standbys] if early else []
                timeline = await promotion.end_recovery(conn, self._observer, slots)
                fork = await self._files(correct_fork, config.data_dir, timeline, config.owner)
        self._corrected_timeline = timeline
        self._observer.upstream_lsn = 0
        if has_consumers:
            await self.slots.logical.finish_promotion(config)
        if not early:
            await physical.create_after_promotion(self._observer.connection, config, standbys)
        self._observer.clear_observation()
        # Every standby is open to clients, also one that an earlier agent started.
        self._live.open_to_clients = True
        return Promoted(
            timeline=timeline,
            parent=fork.timeline,
            start=fork.switch_lsn,
            has_unlogged_tables=has_unlogged,
        )

    async def _prepare_unlogged(self, end: Position) -> bool:
        prepare = unlogged_sequences.prepare_promotion
        return await self._files(prepare, self.config.data_dir, self.config.major, end)

    async def _has_promotion_settings(self, names: str) -> bool:
        """True if the seal has left the settings that a promotion needs, which spares a reload."""
        if self._live.role != RoleSettings(names=names):
            return False
        async with self._observer.connection(sealed=True) as conn:
            return await promotion_queries.has_promotion_settings(conn, names)

    async def apply_names(
        self,
        names: str,
        checkpoint: bool,
        all_walsenders: bool = False,
        standbys: tuple[str, ...] = (),
    ) -> None:
        await self.slots.logical.finish_promotion(self.config)  # An earlier agent may have died.
        await self._apply_role(RoleSettings(names=names, standbys=standbys))
        # Only a new connection shows that the postmaster has signalled all its children. If nothing
        # here relies on that, the barrier's connection is enough. Strict sets have no barrier.
        needs_login = checkpoint or all_walsenders or names == placeholder_names()
        connection = self.config.local_session if needs_login else self._observer.connection
        current = ""
        async for _ in Poll(timeout=RELOAD_TIMEOUT):
            async with connection() as conn:
                current = await config_queries.synchronous_standby_names(conn)
                if current == names:
                    if checkpoint:
                        await promotion.checkpoint(conn, self._observer.postmaster)
                    if all_walsenders:
                        await config_queries.wait_for_walsender_reload(conn)
                    self._live.commit_release.allow(self._live.role)
                    return
        raise Refused(f"synchronous_standby_names is still {current!r}, expected {names!r}")

    async def admit(self) -> None:
        await self._live.set_open_to_clients(True)

    async def barrier(self, names: str) -> None:
        names = names or self._live.commit_release.names
        await barrier_queries.commit_barrier(
            self.config.local, self.config.superuser, names=names, timeout=BARRIER_TIMEOUT
        )

    async def checkpoint(self, hands_over: bool = False) -> None:
        async with self.config.local_session() as conn:
            if hands_over:
                await self._filler.checkpoint_and_fill(
                    conn, self._observer.postmaster, self.config.data_dir
                )
            else:
                await promotion.checkpoint(conn, self._observer.postmaster)
