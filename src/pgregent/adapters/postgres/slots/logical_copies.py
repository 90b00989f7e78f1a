"""Keeps copies of the primary's logical slots on a standby, so that consumers can continue after a
failover. The agent writes a slot's file into the data directory before a start, and later advances
the copy.

PostgreSQL's own slot synchronization (17 and newer) is not enough: it skips slots without the
`failover` flag, persists a copy only once the consumer has advanced, and does not work on a
cascading standby.
"""

import asyncio
import logging
import os
import time
from collections.abc import AsyncGenerator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass

from pgregent.adapters.postgres import incidents, slot_files, sql
from pgregent.adapters.postgres.archive import restore_command
from pgregent.adapters.postgres.atomic_files import Files, fsync_dir, write_file
from pgregent.adapters.postgres.queries import slots as slot_queries
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.queries.slots import DecodingSlot
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.slots.logical import are_in_use, following, listed, local_session
from pgregent.adapters.postgres.wal.segments import file_errors, segment_size
from pgregent.adapters.postgres.wal.timelines import newest_history, newest_segments
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.core.types import SLOT_LOST, SLOT_MISSING, SLOT_UNPROTECTED, Problem
from pgregent.ports.postgres import Upstream

MOST_FETCHED = 1 << 30
"""The most WAL that is fetched for one slot."""
RESTART_AFTER, RESTART_AFTER_MAX = 20.0, 600.0
"""Seconds between two restarts for the same slot; doubled after each that did not help."""
ADVANCE_STEP = 256 << 20
"""Bytes of WAL that one query reads to advance a copy."""
HELD_FOR = 60.0
"""The most seconds for which the primary holds a new copy's WAL and catalog rows, until the
standby's feedback takes over."""
FEEDBACK_HOPS = 3
"""The most servers between a standby and the primary: a cascading member of a standby cluster has
its own upstream and the standby leader, which may stream from a standby of the first site."""
INSTALL_WITHIN = 10.0
"""Seconds. Short, because an election may need this standby's vote."""
POLL = 0.2

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True)
class _Original:
    """A logical slot on the primary: its state file, and the first WAL segment that it needs. While
    the session `holder` is open, the primary keeps what this state of the slot needs."""

    name: str
    state: bytes
    snapshot: bytes | None
    """See slot_queries.read_snapshot."""
    first: int
    holder: sql.Connection


class StandbySlots:
    """The logical slot copies of one standby."""

    def __init__(self, files: Files) -> None:
        self._files = files
        self._one = asyncio.Lock()
        self._restarts: dict[str, tuple[float, float]] = {}
        """For each slot, when a restart was last requested, and the seconds until the next one."""
        self._why_missing: dict[str, str] = {}
        self._unlisted = frozenset[str]()
        """The upstream cluster's slots that this standby cluster does not copy."""
        self._invalidated = frozenset[str]()
        """The configured slots that are invalidated on the primary, and so cannot be copied."""
        self._turn: sql.Connection | None = None
        """A session on the primary. While it is open, no other standby restarts for a slot."""
        self._holding: asyncio.Task[None] | None = None

    def status(
        self, config: ServerConfig, end: int
    ) -> tuple[tuple[str, ...], bool, tuple[Problem, ...]]:
        """Return the usable copies of a standby whose WAL ends at `end`, whether any are missing,
        and the problems. Missing copies are not reported for a nostream standby. Blocks."""
        tracked, unlisted = slot_files.tracked(config), self._unlisted
        there = slot_files.usable(config.data_dir) if tracked.names else {}
        copies = (tracked.names & there.keys()) - tracked.foreign
        have = tuple(sorted(name for name in copies if there[name] <= end or not end))
        problems: list[Problem] = []
        if (lacks := tracked.names.difference(have) | unlisted) and not config.nostream:
            whys = {
                **self._why_missing,
                **dict.fromkeys(tracked.foreign, "created manually on this standby: drop it"),
                **dict.fromkeys(unlisted, "add it to `slots` or `ignore_slots` in this cluster"),
            }
            reasons = "".join(f"; {name}: {whys[name]}" for name in sorted(lacks & whys.keys()))
            text = (
                f"this standby has no copy of logical slots {listed(lacks)}: their consumers would "
                f"miss changes if it became the primary{reasons}"
            )
            problems.append(Problem(SLOT_MISSING, text))
        if have and config.followed is not None:
            text = (
                f"consumers of logical slots {listed(have)} can be ahead of this standby cluster: "
                "if it is promoted before the upstream cluster is demoted, compare their data "
                "with the primary's"
            )
            problems.append(Problem(SLOT_UNPROTECTED, text))
        return have, bool(lacks - unlisted), tuple(problems)

    def report_unlisted(self, config: ServerConfig) -> None:
        """Report the slots that this standby cluster was promoted without. Blocks."""
        if self._unlisted:
            text = (
                "this standby cluster was promoted without logical slots "
                f"{listed(self._unlisted)}: their consumers have lost unread changes; "
                "resynchronize the consumers"
            )
            incidents.add(config.state_dir, Problem(SLOT_LOST, text))
            self._unlisted = frozenset[str]()

    async def keep(self, config: ServerConfig, source: Upstream) -> str:
        """Advance the copies to the slots of the primary `source`, and drop unusable ones. Return
        the reason if the server needs a restart, otherwise "". Raises Refused, Unavailable."""
        if self._one.locked():
            return ""  # Advancing a slot can take long.
        async with self._one:
            await self._end_turn()
            if not await self._has_work(config, source):
                if config.followed is not None and source.host:
                    # The upstream cluster may have slots that this cluster's configuration does not
                    # list. It may also accept only the replication role.
                    with suppress(Refused, Unavailable):
                        await self._wanted(config, source, frozenset[str]())
                return ""
            before = await self._files(slot_files.tracked, config)
            if before.timeline and not source.host:
                newest = await self._files(newest_history, config.data_dir)
                if newest <= before.timeline:
                    return ""  # A demoted site keeps its slots until the other one is promoted.
            wanted = await self._wanted(config, source, before.names)
            await self._files(slot_files.track, config, before.names | wanted.keys())
            foreign = (await self._files(slot_files.tracked, config)).foreign
            # Copies need hot_standby_feedback, which a nostream standby cannot send.
            own = {n: s for n, s in wanted.items() if n not in foreign and not config.nostream}
            missing = await self._keep_copies(config, own, before.names - foreign)
            # Without a host, the configured slots are expected but cannot be copied.
            names = (
                wanted.keys() | self._invalidated if source.host else config.decoding_slots.keys()
            )
            await self._files(slot_files.track, config, names)
            await self._files(slot_files.note_made, config, names & config.decoding_slots.keys())
            # A slot that is used for a few seconds is not worth a restart.
            due = missing & (before.names | config.decoding_slots.keys())
            return await self._why_restart(config, source, [wanted[n] for n in sorted(due)])

    async def _has_work(self, config: ServerConfig, source: Upstream) -> bool:
        may_have = source.has_logical_slots or (config.followed is not None and config.decodes)
        return may_have or await self._files(are_in_use, config)

    async def _wanted(
        self, config: ServerConfig, source: Upstream, before: frozenset[str]
    ) -> dict[str, DecodingSlot]:
        """Return the slots on `source` that the next primary needs. Copies hold back VACUUM on the
        primary, so a standby cluster copies only those that it lists or had before."""
        if not source.host:
            self._why_missing = dict.fromkeys(
                config.decoding_slots, "standby_cluster.host is unset"
            )
            return {}
        async with restore_command.visit(config, source) as primary:
            found = await slot_queries.decoding_slots(primary.conn)
        there, listed_here = following(config, found), config.decoding_slots.keys()
        self._invalidated = frozenset(n for n in found.keys() & listed_here if found[n].lost)
        others = there.keys() - listed_here - before
        self._unlisted = frozenset[str](others if config.followed is not None else ())
        return {name: slot for name, slot in there.items() if name not in self._unlisted}

    async def _keep_copies(
        self, config: ServerConfig, wanted: Mapping[str, DecodingSlot], before: frozenset[str]
    ) -> frozenset[str]:
        """Advance or drop each copy. Return the slots that need a restart: those without a copy,
        and those created by PostgreSQL's own synchronization."""
        oldest = min(await self._files(newest_segments, config.data_dir), default=0)
        oldest *= await self._files(segment_size, config.data_dir)
        missing = set(wanted)
        async with local_session(config) as own:
            status = await status_queries.observe(own)
            if not status.in_recovery:
                raise Unavailable("postgres", "this standby has been promoted")
            for name, copy in (await slot_queries.decoding_slots(own)).items():
                original = wanted.get(name)
                if copy.synced or (original is None and name not in before):
                    continue
                if copy.active:
                    missing.discard(name)
                elif original is not None and await _advance(config, copy, original, oldest):
                    missing.discard(name)
                    self._restarts.pop(name, None)
                    self._why_missing.pop(name, None)
                else:
                    await slot_queries.drop_copy(own, name)
        return frozenset(missing)

    async def _why_restart(
        self, config: ServerConfig, source: Upstream, missing: list[DecodingSlot]
    ) -> str:
        new = [slot.name for slot in missing if await self._is_copyable(config, source, slot)]
        if not new:
            return ""
        server = sql.Server(source.host, source.port)
        self._turn = await sql.connect(server, config.visitor, timeout=5.0)
        if not await slot_queries.take_turn(self._turn):
            await self._end_turn()
            return ""
        for name in new:
            _, waited = self._restarts.get(name, (0.0, RESTART_AFTER / 2))
            self._restarts[name] = time.monotonic(), min(2 * waited, RESTART_AFTER_MAX)
        return f"PostgreSQL needs a restart to copy logical slots {', '.join(new)}"

    async def _is_copyable(
        self, config: ServerConfig, source: Upstream, slot: DecodingSlot
    ) -> bool:
        """True if a restart would create a copy, and none was requested recently."""
        asked_at, wait = self._restarts.get(slot.name, (float("-inf"), 0.0))
        if time.monotonic() < asked_at + wait:
            return False
        try:
            async with self._find(config, source, slot) as original:
                return original is not None
        except (Refused, Unavailable) as error:
            self._why_missing[slot.name] = str(error)
            return False

    async def _end_turn(self) -> None:
        if self._turn is not None:
            turn, self._turn = self._turn, None
            await sql.close(turn)

    async def install(self, config: ServerConfig, source: Upstream) -> None:
        """Copy the missing logical slots from `source` to the stopped server. Failures are only
        logged: starting the standby matters more than its slots."""
        if not source.host or config.nostream or not await self._has_work(config, source):
            return
        held: list[sql.Connection] = []
        async with AsyncExitStack() as sessions:
            try:
                async with asyncio.timeout(INSTALL_WITHIN):
                    await self._install_missing(config, source, held, sessions)
            except TimeoutError:
                log.warning("could not copy all logical slots within %g s", INSTALL_WITHIN)
            except (Refused, Unavailable) as error:
                log.warning("could not copy logical slots: %s", error)
            if held:
                await self._let_go()
                self._holding = asyncio.create_task(_hold(config, held[0], sessions.pop_all()))

    async def _install_missing(
        self,
        config: ServerConfig,
        source: Upstream,
        held: list[sql.Connection],
        sessions: AsyncExitStack,
    ) -> None:
        before = (await self._files(slot_files.tracked, config)).names
        if not before:  # A new member expects the configured slots until it has asked the primary.
            await self._files(slot_files.track, config, config.decoding_slots)
        wanted = await self._wanted(config, source, before)
        await self._files(slot_files.track, config, before | wanted.keys())
        for name, slot in sorted(wanted.items()):
            if (config.data_dir / "pg_replslot" / name / "state").exists():
                continue
            try:
                if original := await sessions.enter_async_context(self._find(config, source, slot)):
                    held.append(original.holder)
                    await self._install(config, source, original)
            except (Refused, Unavailable) as error:
                log.warning("could not copy logical slot %s: %s", name, error)

    @asynccontextmanager
    async def _find(
        self, config: ServerConfig, source: Upstream, slot: DecodingSlot
    ) -> AsyncGenerator[_Original | None]:
        """Hold and yield the slot on `source`; None if it does not exist. Raises Refused if it
        cannot be copied, Unavailable."""
        server, name = sql.Server(source.host, source.port), slot.name
        async with sql.session(server, config.visitor, timeout=2.0, dbname=slot.database) as holder:
            since = await slot_queries.hold(holder, name)
            if since is None:
                yield None
                return
            async with restore_command.visit(config, source) as primary:
                # If the slot has advanced meanwhile, its state needs less than what is held.
                state = await slot_queries.read_state(primary.conn, name)
                start = slot_files.restart_lsn(state)
                snapshot = await slot_queries.read_snapshot(primary.conn, start)
            original = _Original(name, state, snapshot, since // primary.segment_size, holder)
            most = MOST_FETCHED // primary.segment_size
            if len(await self._lacking(config, original)) > most:
                raise Refused(
                    f"the slot needs more than {most} WAL segments that only {source.name} has: "
                    "let its consumer catch up"
                )
            yield original

    async def _lacking(self, config: ServerConfig, original: _Original) -> range:
        """Return the segments that the slot needs from before this member's oldest one."""
        have = await self._files(newest_segments, config.data_dir)
        return range(original.first, min(have, default=original.first))

    async def _install(self, config: ServerConfig, source: Upstream, original: _Original) -> None:
        async with restore_command.visit(config, source) as primary:
            for number in reversed(await self._lacking(config, original)):
                path = config.data_dir / "pg_wal" / primary.file_of(number)
                size = primary.segment_size
                if not await restore_command.download(config, primary, path, size, archived=True):
                    raise Refused(f"{primary.name} has removed {path.name}")
        if original.name in config.decoding_slots:
            await self._files(slot_files.note_made, config, [original.name])
        await self._files(_write_state, config, original)

    async def _let_go(self) -> None:
        if self._holding is not None:
            self._holding.cancel()
            with suppress(asyncio.CancelledError):
                await self._holding

    async def close(self) -> None:
        """Close all sessions on the primary."""
        await self._let_go()
        await self._end_turn()


async def _advance(
    config: ServerConfig, copy: DecodingSlot, original: DecodingSlot, oldest: int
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
        async with local_session(config, copy.database) as conn:
            end = min(original.confirmed_lsn, (await status_queries.observe(conn)).replay_lsn)
            for start in range(copy.confirmed_lsn, end, ADVANCE_STEP):
                await slot_queries.advance_copy(conn, copy.name, min(start + ADVANCE_STEP, end))
    except Bug as error:  # PostgreSQL finds no valid record where the copy begins.
        log.warning(
            "the copy of logical slot %s is damaged and will be dropped: %s", copy.name, error
        )
        return False
    return True


async def _hold(config: ServerConfig, primary: sql.Connection, sessions: AsyncExitStack) -> None:
    """Keep the sessions open until this standby's feedback protects the copies on the primary."""
    with suppress(Refused, Unavailable, TimeoutError):
        async with sessions, asyncio.timeout(HELD_FOR):
            await _wait_for_feedback(config, primary)


async def _wait_for_feedback(config: ServerConfig, primary: sql.Connection) -> None:
    """Wait until feedback has reached the primary. It is visible there only for a direct standby;
    in a cascade, each server forwards it within its status interval."""
    until = float("inf")
    while time.monotonic() < until:
        if await slot_queries.protects_catalogs(primary, config.slot_of(config.name)):
            return
        if until == float("inf") and (interval := await _feedback_interval(config)):
            until = time.monotonic() + FEEDBACK_HOPS * interval
        await asyncio.sleep(POLL)


async def _feedback_interval(config: ServerConfig) -> float:
    """Return the seconds between this standby's reports to its upstream; 0 while it sends none."""
    with suppress(Refused, Unavailable):
        async with local_session(config) as conn:
            return await slot_queries.feedback_interval(conn)
    return 0.0


def _write_state(config: ServerConfig, original: _Original) -> None:
    """Put the slot's files in place. PostgreSQL removes a directory whose name ends in .tmp."""
    slot = config.data_dir / "pg_replslot" / original.name
    unfinished = slot.with_name(f"{original.name}.tmp")
    if original.snapshot is not None:
        file = slot_queries.snapshot_name(slot_files.restart_lsn(original.state))
        path = config.data_dir / "pg_logical" / "snapshots" / file
        write_file(path, original.snapshot, config.owner)
    with file_errors(f"could not create {slot}"):
        unfinished.mkdir(mode=0o700, exist_ok=True)
        if config.owner is not None:
            os.chown(unfinished, config.owner.uid, config.owner.gid)
        write_file(unfinished / "state", original.state, config.owner)
        unfinished.rename(slot)
        fsync_dir(slot.parent)
