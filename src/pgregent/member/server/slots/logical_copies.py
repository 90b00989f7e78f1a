"""Keeps copies of the primary's logical slots on a standby, so that consumers can continue after a
failover. The agent writes a slot's file into the data directory before a start, and later advances
the copy.

PostgreSQL's own slot synchronization (17 and newer) is not enough: it skips slots without the
`failover` flag, persists a copy only once the consumer has advanced, and does not work on a
cascading standby.
"""

import asyncio
import logging
from collections.abc import Mapping
from contextlib import AsyncExitStack, suppress

from pgregent.common.periodic.tasks import start_task
from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.common.utilities.repeated_work import Attempts
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import SLOT_LOST, SLOT_MISSING, SLOT_UNPROTECTED
from pgregent.member.server.archive import restore_command
from pgregent.member.server.saved import incidents, slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.slots import logical_install
from pgregent.member.server.slots.logical import are_in_use
from pgregent.member.server.slots.logical_rules import format_names, slots_to_preserve
from pgregent.member.server.standby import upstream_archive
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries.slots import LogicalSlot
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import newest_history, oldest_segment

RESTART_PAUSES = Backoff(first=20.0, limit=600.0)
"""Between two restarts for the same slot."""
ADVANCE_STEP = 256 << 20
"""Bytes of WAL that one query reads to advance a copy."""
INSTALL_TIMEOUT = 10.0
"""Seconds. Short, because an election may need this standby's vote."""

log = logging.getLogger("pgregent")


class LogicalCopies:
    """The logical slot copies of one standby."""

    def __init__(self, files: FileRunner) -> None:
        self._files = files
        self._lock = asyncio.Lock()
        self._restarts: dict[str, Attempts] = {}
        """The restarts for each slot. One counts as failed until the copy has advanced."""
        self._why_missing: dict[str, str] = {}
        self._unlisted = frozenset[str]()
        """The upstream cluster's slots that this standby cluster does not copy."""
        self._invalidated = frozenset[str]()
        """The configured slots that are invalidated on the primary, and so cannot be copied."""
        self._outdated = frozenset[str]()
        """The copies whose `two_phase` differs from the original's. They would repeat or omit
        prepared transactions, and only a restart can replace them."""
        self._restart_lock: sql.Connection | None = None
        """A session on the primary. While it is open, no other standby restarts for a slot."""
        self._hold_task: asyncio.Task[None] | None = None

    def status(
        self, config: ServerConfig, end: int
    ) -> tuple[tuple[str, ...], bool, tuple[Problem, ...]]:
        """Return the usable copies of a standby whose WAL ends at `end`, whether any are missing,
        and the problems. Missing copies are not reported for a nostream standby. Blocks."""
        tracked = slot_files.read_tracked(config)
        unlisted = self._unlisted
        there = slot_state.usable_logical_slots(config.data_dir) if tracked.names else {}
        copies = (tracked.names & there.keys()) - tracked.foreign - self._outdated
        have = tuple(sorted(name for name in copies if there[name] <= end or not end))
        problems: list[Problem] = []
        if (missing := tracked.names.difference(have) | unlisted) and not config.nostream:
            reason_of = {
                **{name: restarts.report for name, restarts in self._restarts.copy().items()},
                **self._why_missing,
                **dict.fromkeys(tracked.foreign, "created manually on this standby: drop it"),
                **dict.fromkeys(unlisted, "add it to `slots` or `ignore_slots` in this cluster"),
            }
            reasons = "".join(f"; {n}: {reason_of[n]}" for n in sorted(missing & reason_of.keys()))
            text = (
                f"this standby has no copy of logical slots {format_names(missing)}: their "
                f"consumers would miss changes if it became the primary{reasons}"
            )
            problems.append(Problem(kind=SLOT_MISSING, text=text))
        if have and config.upstream_cluster is not None:
            text = (
                f"consumers of logical slots {format_names(have)} can be ahead of this standby "
                "cluster: if it is promoted before the upstream cluster is demoted, compare "
                "their data with the primary's"
            )
            problems.append(Problem(kind=SLOT_UNPROTECTED, text=text))
        return have, bool(missing - unlisted), tuple(problems)

    def report_unlisted(self, dirs: Directories) -> None:
        """Report the slots that this standby cluster was promoted without. Blocks."""
        if self._unlisted:
            text = (
                "this standby cluster was promoted without logical slots "
                f"{format_names(self._unlisted)}: their consumers have lost unread changes; "
                "resynchronize the consumers"
            )
            incidents.add(dirs.state_dir, Problem(kind=SLOT_LOST, text=text))
            self._unlisted = frozenset[str]()

    async def sync(self, config: ServerConfig, source: Upstream) -> str:
        """Advance the copies to the slots of the primary `source`, and drop unusable ones. Return
        the reason if the server needs a restart, otherwise "". Raises Refused, Unavailable."""
        if self._lock.locked():
            return ""  # Advancing a slot can take long.
        async with self._lock:
            await self._release_restart_lock()
            if not await self._has_work(config, source):
                if config.upstream_cluster is not None and source.host:
                    # The upstream cluster may have slots that this cluster's configuration does not
                    # list. It may also accept only the replication role.
                    with suppress(Refused, Unavailable):
                        await self._fetch_wanted(config, source, frozenset[str]())
                return ""
            before = await self._files(slot_files.read_tracked, config)
            if not source.host and await self._files(_has_own_wal_only, config, before):
                return ""
            wanted = await self._fetch_wanted(config, source, before.names)
            ahead = _without_flag(wanted)
            await self._files(slot_files.write_tracked, config, before.names | wanted.keys(), ahead)
            foreign = (await self._files(slot_files.read_tracked, config)).foreign
            # Copies need hot_standby_feedback, which a nostream standby cannot send.
            own = {n: s for n, s in wanted.items() if n not in foreign and not config.nostream}
            missing = await self._advance_or_drop(config, source, own, before.names - foreign)
            # Without a host, the configured slots are expected but cannot be copied.
            configured = config.slots.logical_slots.keys()
            names = wanted.keys() | self._invalidated if source.host else configured
            await self._files(slot_files.write_tracked, config, names, ahead)
            # A slot that is used for a few seconds is not worth a restart.
            due = missing & (before.names | configured)
            return await self._request_restart(config, source, sorted(due))

    async def _has_work(self, config: ServerConfig, source: Upstream) -> bool:
        upstream_may_have = config.upstream_cluster is not None and config.allows_logical_slots
        return (
            source.has_logical_slots or upstream_may_have or await self._files(are_in_use, config)
        )

    async def _fetch_wanted(
        self, config: ServerConfig, source: Upstream, before: frozenset[str]
    ) -> dict[str, LogicalSlot]:
        """Return the slots on `source` that the next primary needs. Copies hold back VACUUM on the
        primary, so a standby cluster copies only those that it lists or had before."""
        if not source.host:
            self._why_missing = dict.fromkeys(
                config.slots.logical_slots, "standby_cluster.host is unset"
            )
            return {}
        async with restore_command.primary_session(config, source) as primary:
            found = await slot_queries.logical_slots(primary.conn)
        there = slots_to_preserve(config.slots, found)
        listed_here = config.slots.logical_slots.keys()
        self._invalidated = frozenset(n for n in found.keys() & listed_here if found[n].lost)
        others = there.keys() - listed_here - before
        self._unlisted = frozenset[str](others if config.upstream_cluster is not None else ())
        return {name: slot for name, slot in there.items() if name not in self._unlisted}

    async def _advance_or_drop(
        self,
        config: ServerConfig,
        source: Upstream,
        wanted: Mapping[str, LogicalSlot],
        before: frozenset[str],
    ) -> frozenset[str]:
        """Advance or drop each copy. Return the slots that need a restart: those without a copy,
        with an outdated one, or with one that PostgreSQL's own synchronization has created."""
        oldest = await self._files(oldest_segment, config.data_dir) or 0
        oldest *= await self._files(segment_size, config.data_dir)
        missing = set(wanted)
        lost_at_start = False
        async with config.local_session() as own:
            status = await status_queries.observe(own)
            if not status.in_recovery:
                raise Unavailable("postgres", "this standby has been promoted")
            copies = await slot_queries.logical_slots(own)
            self._outdated = frozenset(
                name
                for name, copy in copies.items()
                if name in wanted and not copy.active and copy.two_phase != wanted[name].two_phase
            )
            for name, copy in copies.items():
                original = wanted.get(name)
                if copy.synced or (original is None and name not in before):
                    continue
                if copy.active or (original and await _advance(config, copy, original, oldest)):
                    missing.discard(name)
                else:
                    await slot_queries.drop_copy(own, name)
                    lost_at_start |= copy.lost and name in self._restarts
        missing |= self._outdated
        for name in wanted.keys() - missing:
            self._restarts.pop(name, None)
            self._why_missing.pop(name, None)
        if lost_at_start and config.major >= Since.DECODING_ON_DEMAND:
            await _request_checkpoint(config, source)
        return frozenset(missing)

    async def _request_restart(
        self, config: ServerConfig, source: Upstream, missing: list[str]
    ) -> str:
        copyable = await self._copyable(config, source, missing) if missing else []
        new = [n for n in copyable if n not in self._restarts or not self._restarts[n].pause_left]
        if not new:
            return ""
        server = sql.Server(source.host, source.port)
        self._restart_lock = await sql.connect(
            server, config.remote_role, timeout=5.0, superuser=config.is_remote_superuser
        )
        if not await slot_queries.try_restart_lock(self._restart_lock):
            await self._release_restart_lock()
            return ""
        for name in new:
            restarts = self._restarts.setdefault(name, Attempts(RESTART_PAUSES))
            restarts.note_failure("a restart has not copied it yet")
        return f"PostgreSQL needs a restart to copy logical slots {', '.join(new)}"

    async def _copyable(
        self, config: ServerConfig, source: Upstream, names: list[str]
    ) -> list[str]:
        """Return the slots that a restart could copy, and note why it could not copy the others."""
        found: list[str] = []
        async with restore_command.primary_session(config, source) as primary:
            for name in names:
                try:
                    await logical_install.plan_copy(config, primary, name, self._files)
                except (Refused, Unavailable) as error:
                    self._why_missing[name] = str(error)
                else:
                    self._why_missing.pop(name, None)
                    found.append(name)
        return found

    async def _release_restart_lock(self) -> None:
        conn = self._restart_lock
        self._restart_lock = None
        await sql.close(conn)

    async def install(self, config: ServerConfig, source: Upstream) -> None:
        """Copy the missing logical slots from `source` to the stopped server. Failures are only
        logged: starting the standby matters more than its slots."""
        if not source.host or config.nostream or not await self._has_work(config, source):
            return
        limit = time_limit(INSTALL_TIMEOUT)
        async with AsyncExitStack() as session:
            pin = None
            try:
                async with asyncio.timeout(limit):
                    if names := await self._find_absent(config, source):
                        await self._stop_holding()
                        pin = await _pin(config, source, names, session)
                        await logical_install.install_copies(config, source, names, self._files)
            except TimeoutError:
                log.warning("could not copy all logical slots within %g s", limit)
            except (Refused, Unavailable) as error:
                log.warning("could not copy logical slots: %s", error)
            if pin is not None:
                holding = _hold_until_feedback(config, pin, session.pop_all())
                self._hold_task = start_task("holding the copied logical slots", holding)

    async def _find_absent(self, config: ServerConfig, source: Upstream) -> list[str]:
        """Track the slots of `source`, and return those whose copies are absent or outdated."""
        before = (await self._files(slot_files.read_tracked, config)).names
        if not before:  # A new member expects the configured slots until it has asked the primary.
            await self._files(slot_files.write_tracked, config, config.slots.logical_slots)
        wanted = await self._fetch_wanted(config, source, before)
        names = before | wanted.keys()
        await self._files(slot_files.write_tracked, config, names, _without_flag(wanted))
        foreign = (await self._files(slot_files.read_tracked, config)).foreign
        here = await self._files(slot_state.two_phase_flags, config.data_dir)
        absent = (n for n in sorted(wanted.keys() - foreign) if here.get(n) != wanted[n].two_phase)
        self._outdated = frozenset[str]()
        return logical_install.in_order(config.slots, (wanted[name] for name in absent))

    async def _stop_holding(self) -> None:
        if self._hold_task is not None:
            self._hold_task.cancel()
            await asyncio.wait([self._hold_task])

    async def close(self) -> None:
        """Close all sessions on the primary."""
        await self._stop_holding()
        await self._release_restart_lock()


def _has_own_wal_only(config: ServerConfig, tracked: slot_files.Tracked) -> bool:
    """Whether a demoted cluster keeps its slots: until the other one is promoted, or because it is
    being reopened. Blocks."""
    if upstream_archive.command(config) == upstream_archive.NO_ARCHIVE:
        return True
    return bool(tracked.timeline) and newest_history(config.data_dir) <= tracked.timeline


def _without_flag(slots: Mapping[str, LogicalSlot]) -> frozenset[str]:
    return frozenset(name for name, slot in slots.items() if not slot.failover)


async def _request_checkpoint(config: ServerConfig, source: Upstream) -> None:
    """Let the next start replay from a later point. The WAL record that turns logical decoding off
    invalidates every copy, even that of a slot which was created after the record."""
    try:
        async with config.remote_session(source) as conn:
            await promotion_queries.checkpoint(conn, timeout=5.0)
    except (Refused, Unavailable) as error:  # The checkpoint continues after a timeout.
        log.warning("copies of logical slots wait for the primary's next checkpoint: %s", error)


async def _advance(
    instance: Instance, copy: LogicalSlot, original: LogicalSlot, oldest: int
) -> bool:
    """Advance a copy to its original, or as far as this standby has replayed. Return False if the
    copy is unusable. `oldest` is the LSN at which this standby's WAL begins. Raises Unavailable."""
    # Patroni copies a slot without its WAL, and PostgreSQL does not mark such a copy as lost.
    lost = copy.lost or copy.restart_lsn < oldest
    if lost or (copy.database, copy.plugin) != (original.database, original.plugin):
        return False
    if original.confirmed_lsn <= copy.confirmed_lsn:
        return True
    try:
        await advance_to(instance, copy, original.confirmed_lsn)
    except Bug as error:  # PostgreSQL finds no valid record where the copy begins.
        log.warning(
            "the copy of logical slot %s is damaged and will be dropped: %s", copy.name, error
        )
        return False
    return True


async def advance_to(instance: Instance, copy: LogicalSlot, lsn: int) -> None:
    """Advance a copy to `lsn`, or as far as this standby has replayed. Raises Refused, Unavailable,
    and Bug if the copy is damaged."""
    async with instance.local_session(copy.database) as conn:
        end = min(lsn, (await status_queries.observe(conn)).replay_lsn)
        for start in range(copy.confirmed_lsn, end, ADVANCE_STEP):
            await slot_queries.advance_copy(conn, copy.name, min(start + ADVANCE_STEP, end))


async def _pin(
    config: ServerConfig, source: Upstream, names: list[str], session: AsyncExitStack
) -> sql.Connection | None:
    """Have the primary retain the catalog rows of these slots while `session` lasts; see
    logical_install.py. Return None if it cannot. Any later error would drop the pin, so its
    connection does no other work. Raises Unavailable."""
    conn = await session.enter_async_context(config.remote_session(source))
    try:
        await slot_queries.pin_oldest_slot(conn, names)
    except Refused as error:
        log.info("copying logical slots without a temporary slot on the primary: %s", error)
        return None
    return conn


async def _hold_until_feedback(
    config: ServerConfig, pin: sql.Connection, session: AsyncExitStack
) -> None:
    """Keep the pin until this standby's feedback protects the copies on the primary."""
    with suppress(Refused, Unavailable, TimeoutError):
        async with session, asyncio.timeout(logical_install.HOLD_TIMEOUT):
            await logical_install.wait_for_feedback(config, pin)
