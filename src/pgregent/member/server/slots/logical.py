"""Maintains a primary's logical slots: creates the newly listed ones, reports lost ones, and
prepares a new primary for their consumers."""

import asyncio
import logging
import time

from pgregent.common.ports.time_limits import timeout_factor
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import remove_file
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import SLOT_LOST, WORK_FAILING
from pgregent.member.server.saved import incidents, slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import SlotSettings
from pgregent.member.server.slots import logical_consumers, logical_record
from pgregent.member.server.slots import logical_rules as rules
from pgregent.member.server.slots.logical_rules import TABLE_SYNC_SLOT, slots_to_preserve
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.instance import Directories
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal import timelines

_UNUSABLE = "this copy cannot be used after the promotion; resynchronize its consumer"
COPIES_REPLAY_TIMEOUT = 5.0

log = logging.getLogger("pgregent")


class LogicalSlots:
    """The logical slots of one member while it is the primary."""

    def __init__(self, files: FileRunner) -> None:
        self._files = files
        self._lock = asyncio.Lock()
        self._not_preserved = frozenset[str]()
        """The slots that, at the last check, did not need to survive a failover."""
        self._catching_up = frozenset[str]()
        self.problems: tuple[Problem, ...] = ()

    def names(self, dirs: Directories) -> tuple[str, ...]:
        """Return the slots that the next primary needs, including brand-new ones. Blocks."""
        there = slot_state.usable_logical_slots(dirs.data_dir)
        found = there.keys() - self._not_preserved
        lasting = {name for name in found if not TABLE_SYNC_SLOT.fullmatch(name)}
        return tuple(sorted(lasting | self._catching_up.intersection(there)))

    async def maintain(self, config: ServerConfig, *, timeout: float = 10.0) -> None:
        """Create, protect and check the slots. `timeout` is how long creating a slot may wait for
        write transactions, in seconds. Raises Refused, Unavailable."""
        if self._lock.locked():
            return
        async with self._lock:
            before = await self._files(slot_files.read_tracked, config)
            there = await self._files(slot_state.logical_slot_names, config.data_dir)
            if not (there or before.names or before.lost or config.slots.logical_slots):
                self._not_preserved = frozenset[str]()
                self.problems = ()
                return
            async with config.local_session() as conn:
                await self._maintain(conn, config, before, timeout)

    async def _maintain(
        self, conn: sql.Connection, config: ServerConfig, before: slot_files.Tracked, timeout: float
    ) -> None:
        status = await status_queries.observe(conn)
        if status.in_recovery:
            return
        existing = await slot_queries.logical_slots(conn)
        listed = config.slots.logical_slots.keys()
        recorded = await logical_record.read(conn)
        missing = rules.find_missing(
            listed=listed,
            existing=existing.keys(),
            recorded=recorded,
            before=before,
            timeline=status.timeline,
        )
        if missing.unreported:
            incident = rules.loss_incident(missing.unreported, status.timeline)
            await self._files(incidents.add, config.state_dir, incident)
        # wal_level may wait for a restart.
        failures: list[Problem] = []
        if missing.new and await slot_queries.is_logical_primary(conn):
            for name in sorted(missing.new):
                failures += await _create(config, name, timeout)
            existing = await slot_queries.logical_slots(conn)
        preserved = slots_to_preserve(config.slots, existing)
        # The creation of the others has not finished, and may fail.
        complete = frozenset(name for name, slot in existing.items() if slot.confirmed_lsn)
        self._not_preserved = complete.difference(preserved)
        self._catching_up = rules.catching_up(existing)
        unprotected, problems = await logical_consumers.make_wait(
            conn, config, preserved, self._files
        )
        self.problems = (
            *problems,
            *failures,
            *rules.loss_problems(config.slots, existing, missing.lost),
        )
        tracked = slot_files.Tracked(
            names=frozenset(preserved.keys() | (complete & listed)),
            timeline=status.timeline,
            # A lost slot stays lost while an attempt to create it may still fail.
            lost=(missing.lost | (before.lost & listed)) - complete,
            unprotected=unprotected,
        )
        await self._files(slot_files.save_tracked, config, tracked)
        if (known := (recorded | complete | tracked.lost) & listed) != recorded:
            await logical_record.write(conn, known)

    async def finish_promotion(self, config: ServerConfig) -> None:
        """Prepare a new primary for logical consumers before clients can write to it, unless that
        is done already. Raises Refused."""
        if (noted := await self._files(slot_files.read_promotion, config)) is None:
            return
        self.problems = ()
        try:
            async with config.local_session() as conn:
                if (await status_queries.observe(conn)).timeline == noted.timeline:
                    await self._skip_discarded_lsns(conn, config, noted)
                    slots = slots_to_preserve(config.slots, await slot_queries.logical_slots(conn))
                    for name in slots.keys() & noted.unusable:
                        await slot_queries.drop_slot(conn, name, _UNUSABLE)
            # A prepared transaction can block a new slot for ever, and clients wait meanwhile.
            await self.maintain(config, timeout=1.0 / timeout_factor())
        except (Refused, Unavailable) as error:
            text = f"consumers of logical slots may miss commits after a promotion: {error}"
            await self._files(incidents.add, config.state_dir, Problem(kind=SLOT_LOST, text=text))
        await self._files(remove_file, config.state_dir / slot_files.PROMOTION_FILE)

    async def _skip_discarded_lsns(
        self, conn: sql.Connection, config: ServerConfig, noted: slot_files.Promotion
    ) -> None:
        """Skip the LSNs that the old primary may have sent to consumers. A consumer that received a
        discarded commit resumes after its LSN, and would miss all new commits with a lower one."""
        forks = await self._files(timelines.forks, config.data_dir)
        fork = forks[noted.timeline].switch_lsn
        slots = slots_to_preserve(config.slots, await slot_queries.logical_slots(conn))
        unsent = rules.first_unsent_lsn(fork=fork, sent=noted.sent)
        incident = rules.discarded_wal_incident(
            noted,
            slots.keys(),
            can_wait=not rules.why_none_can_wait(config, config.major),
            fork=fork,
            skipped=await slot_queries.skip_wal(conn, unsent),
        )
        if incident is not None:
            await self._files(incidents.add, config.state_dir, incident)


async def drop_copies_beyond_wal(conn: sql.Connection, settings: SlotSettings) -> None:
    """Drop a sealed standby's slot copies that start after its end of WAL. After the promotion they
    would look like slots whose consumers had read that far. Raises Refused, Unavailable."""
    until = time.monotonic() + COPIES_REPLAY_TIMEOUT
    while True:
        ended = await status_queries.is_waiting_for_wal(conn) or time.monotonic() > until
        end = (await status_queries.observe(conn)).replay_lsn
        if not await slot_queries.has_logical_slot_after(conn, end):
            return
        slots = slots_to_preserve(settings, await slot_queries.logical_slots(conn))
        if ended or all(slot.restart_lsn <= end for slot in slots.values()):
            break
        await asyncio.sleep(0.01)
    for name, slot in slots.items():
        if slot.restart_lsn > end:
            await slot_queries.drop_slot(conn, name, _UNUSABLE)


def are_in_use(config: ServerConfig) -> bool:
    """True if the cluster has logical slots, or some are configured. Blocks."""
    return bool(config.slots.logical_slots or slot_files.read_tracked(config).names)


async def _create(config: ServerConfig, name: str, timeout: float) -> list[Problem]:
    """Create a configured slot. Return the problem if that fails; it is retried later."""
    slot = config.slots.logical_slots[name]
    try:
        async with config.local_session(slot.database) as conn:
            await slot_queries.create_logical_slot(conn, name, slot.plugin, timeout=timeout)
        log.info("created logical slot %s", name)
    except (Refused, Unavailable) as error:
        log.warning("could not create logical slot %s: %s", name, error)
        text = f"could not create the listed logical slot {name}; see the agent's log for the cause"
        return [Problem(kind=WORK_FAILING, text=text)]
    return []
