"""Maintains a primary's logical slots: creates the configured ones, makes their consumers wait for
the standbys where PostgreSQL supports that, and reports lost slots."""

import asyncio
import logging
import re
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress

from pgregent.adapters.postgres import incidents, slot_files, sql
from pgregent.adapters.postgres.queries import slots as slot_queries
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.queries.slots import LogicalSlot
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal import timelines
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import SLOT_LOST, SLOT_UNPROTECTED
from pgregent.ports.time_limits import timeout_factor
from pgregent.utilities.asyncio_tasks import FileRunner
from pgregent.utilities.atomic_files import remove_file
from pgregent.utilities.postgresql_versions import Since
from pgregent.utilities.wal_names import format_lsn

_TABLE_SYNC_SLOT = re.compile(r"pg_\d+_sync_\d+_\d+")
"""The short-lived slots that a subscription uses for the initial copy of its tables."""
_UNUSABLE = "this copy cannot be used after the promotion; resynchronize its consumer"
COPIES_REPLAY_TIMEOUT = 5.0
UNREPORTED_BYTES = 16 << 20
"""Bytes of WAL that an old primary may have sent to consumers without reporting it."""

log = logging.getLogger("pgregent")


def slots_to_preserve(
    config: ServerConfig, slots: Mapping[str, LogicalSlot]
) -> dict[str, LogicalSlot]:
    """Return those of a primary's logical slots that must survive a failover."""
    return {
        name: slot
        for name, slot in slots.items()
        if slot.confirmed_lsn and not slot.lost and not _is_ignored(config, slot)
    }


def _is_ignored(config: ServerConfig, slot: LogicalSlot) -> bool:
    if slot.name in config.logical_slots:
        return False
    has = {"name": slot.name, "type": "logical", "database": slot.database, "plugin": slot.plugin}
    matched = any(entry.items() <= has.items() for entry in config.ignore_entries)
    return matched or bool(_TABLE_SYNC_SLOT.fullmatch(slot.name))


def format_names(names: Iterable[str]) -> str:
    return ", ".join(sorted(names))


class LogicalSlots:
    """The logical slots of one member while it is the primary."""

    def __init__(self, files: FileRunner) -> None:
        self._files = files
        self._lock = asyncio.Lock()
        self._not_preserved = frozenset[str]()
        """The slots that, at the last check, did not need to survive a failover."""
        self._disconnected: set[str] = set()
        self.problems: tuple[Problem, ...] = ()

    def names(self, config: ServerConfig) -> tuple[str, ...]:
        """Return the slots that the next primary needs, including brand-new ones. Blocks."""
        found = slot_files.usable_logical_slots(config.data_dir).keys() - self._not_preserved
        return tuple(sorted(name for name in found if not _TABLE_SYNC_SLOT.fullmatch(name)))

    async def maintain(self, config: ServerConfig, *, timeout: float = 10.0) -> None:
        """Create, protect and check the slots. `timeout` is how long creating a slot may wait for
        write transactions, in seconds. Raises Refused, Unavailable."""
        if self._lock.locked():
            return
        async with self._lock:
            before = await self._files(slot_files.read_tracked, config)
            there = await self._files(slot_files.logical_slot_names, config.data_dir)
            if not (there or before.names or config.logical_slots):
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
        gone = before.names - existing.keys()
        if before.timeline == status.timeline:
            gone &= config.logical_slots.keys()  # A user has dropped the others.
        if gone:
            text = (
                f"logical slots {format_names(gone)} were missing on the primary of timeline "
                f"{status.timeline}: their consumers have lost unread changes, even if a slot of "
                "that name exists again; resynchronize the consumers"
            )
            await self._files(incidents.add, config.state_dir, Problem(kind=SLOT_LOST, text=text))
        missing = config.logical_slots.keys() - existing.keys()
        # wal_level may wait for a restart.
        if missing and await slot_queries.is_logical_primary(conn):
            await self._files(slot_files.add_created, config, missing)
            for name in sorted(missing):
                await _create(config, name, timeout)
            existing = await slot_queries.logical_slots(conn)
        preserved = slots_to_preserve(config, existing)
        self._not_preserved = frozenset(
            n for n in existing.keys() - preserved.keys() if existing[n].confirmed_lsn
        )
        # Also track invalidated configured slots, so that they are not recreated silently.
        names = preserved.keys() | (existing.keys() & config.logical_slots.keys())
        await self._files(slot_files.write_tracked, config, names, status.timeline)
        unprotected = [
            n for n, slot in preserved.items() if not await self._enable_failover(config, slot)
        ]
        invalid = [n for n, slot in existing.items() if slot.lost and not _is_ignored(config, slot)]
        self.problems = _unprotected_problems(config, unprotected) + _invalidated_problems(invalid)

    async def _enable_failover(self, config: ServerConfig, slot: LogicalSlot) -> bool:
        """Make the slot's consumer wait for the standbys, and return True if it does. This needs
        the `failover` flag, which can be set only on an inactive slot, so the consumer of a
        configured slot is disconnected once."""
        if config.major < Since.FAILOVER_SLOTS or not config.use_slots:
            return False
        if slot.failover:
            return True
        disconnects = slot.name in config.logical_slots.keys() - self._disconnected
        if slot.active and not disconnects:
            return False
        role = config.superuser.for_replication("database")
        with suppress(Refused, Unavailable):
            async with sql.session(
                config.local, role, timeout=2.0, dbname=slot.database, superuser=True
            ) as conn:
                if slot.active:
                    self._disconnected.add(slot.name)
                    log.info("disconnecting the consumer of %s to set failover = true", slot.name)
                    await slot_queries.disconnect_consumer(conn, slot.name)
                await slot_queries.set_failover(conn, slot.name)
                return True
        return False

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
                    slots = slots_to_preserve(config, await slot_queries.logical_slots(conn))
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
        sent = noted.sent
        slots = slots_to_preserve(config, await slot_queries.logical_slots(conn))
        # The old primary may have written as much again since its last report.
        ahead = max(0, sent - fork)
        skipped = await slot_queries.skip_wal(conn, fork + 2 * ahead + UNREPORTED_BYTES)
        exposed = [name for name, slot in slots.items() if not (slot.failover and config.use_slots)]
        # Even `failover` slots wait for nobody while no standby runs.
        if noted.accepts_loss and slots:
            text = (
                f"a failover or a restore gave up the WAL after {format_lsn(fork)}: consumers of "
                f"logical slots {format_names(slots)} may have received lost commits, and may "
                "miss later ones; compare their data with the primary's"
            )
            await self._files(incidents.add, config.state_dir, Problem(kind=SLOT_LOST, text=text))
        elif ahead and exposed:
            also = "" if skipped > sent else ", and may miss later ones"
            text = (
                f"a failover discarded WAL from {format_lsn(fork)} to {format_lsn(sent)}: "
                f"consumers of logical slots {format_names(exposed)} may have received discarded "
                f"commits{also}; compare their data with the primary's"
            )
            await self._files(incidents.add, config.state_dir, Problem(kind=SLOT_LOST, text=text))


async def drop_copies_beyond_wal(conn: sql.Connection, config: ServerConfig) -> None:
    """Drop a sealed standby's slot copies that start after its end of WAL. After the promotion they
    would look like slots whose consumers had read that far. Raises Refused, Unavailable."""
    until = time.monotonic() + COPIES_REPLAY_TIMEOUT
    while True:
        ended = await status_queries.is_waiting_for_wal(conn) or time.monotonic() > until
        end = (await status_queries.observe(conn)).replay_lsn
        if not await slot_queries.has_logical_slot_after(conn, end):
            return
        slots = slots_to_preserve(config, await slot_queries.logical_slots(conn))
        if ended or all(slot.restart_lsn <= end for slot in slots.values()):
            break
        await asyncio.sleep(0.01)
    for name, slot in slots.items():
        if slot.restart_lsn > end:
            await slot_queries.drop_slot(conn, name, _UNUSABLE)


def are_in_use(config: ServerConfig) -> bool:
    """True if the cluster has logical slots, or some are configured. Blocks."""
    return bool(config.logical_slots or slot_files.read_tracked(config).names)


def _unprotected_problems(config: ServerConfig, names: list[str]) -> tuple[Problem, ...]:
    remedy = "list them under `slots`, or disconnect their consumers for ten seconds"
    if config.major < Since.FAILOVER_SLOTS:
        remedy = f"only PostgreSQL {Since.FAILOVER_SLOTS} and newer can prevent this"
    elif not config.use_slots:
        remedy = "set postgresql.use_slots"
    text = (
        f"consumers of logical slots {format_names(names)} receive commits before the standbys "
        f"do, so a failover can discard commits that they have received; {remedy}"
    )
    return (Problem(kind=SLOT_UNPROTECTED, text=text),) if names else ()


def _invalidated_problems(names: list[str]) -> tuple[Problem, ...]:
    text = (
        f"PostgreSQL has invalidated logical slots {format_names(names)} (see "
        "max_slot_wal_keep_size): drop them, and resynchronize their consumers"
    )
    return (Problem(kind=SLOT_LOST, text=text),) if names else ()


async def _create(config: ServerConfig, name: str, timeout: float) -> None:
    """Create a configured slot. A failure is logged, and retried later."""
    slot = config.logical_slots[name]
    try:
        async with config.local_session(slot.database) as conn:
            await slot_queries.create_logical_slot(conn, name, slot.plugin, timeout=timeout)
        log.info("created logical slot %s", name)
    except (Refused, Unavailable) as error:
        log.warning("could not create logical slot %s: %s", name, error)
