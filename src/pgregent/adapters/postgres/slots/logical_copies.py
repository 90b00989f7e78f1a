"""Keeps copies of the primary's logical slots on a standby, so that consumers can go on at the next
primary. Before a start, the agent puts a slot's file into the data directory; later it advances the
copy.

PostgreSQL's own synchronization (17 and newer) would not do: it leaves out slots without the flag
`failover`, keeps a copy only once the consumer has read on, and does not work on a cascading
standby.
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
"""Bytes of WAL, at most, that are fetched for one slot."""
RESTART_AFTER, RESTART_AFTER_MAX = 20.0, 600.0
"""Seconds between two restarts for the same slot; doubled after each that did not help."""
ADVANCE_STEP = 256 << 20
"""Bytes of WAL that one query reads to advance a copy."""
HELD_FOR = 60.0
"""Seconds, at most, for which a new copy's WAL and catalogs are held at the primary, until the
standby's feedback takes over."""
FEEDBACK_HOPS = 3
"""Servers between a standby and the primary, at most: a cascading member of a second site has its
own upstream and that site's leader, and may stream from a standby of the first site."""
INSTALL_WITHIN = 10.0
"""Seconds: an election may need this standby's vote."""
POLL = 0.2

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True)
class _Original:
    """A logical slot of the primary: its file, and from which WAL segment on it needs WAL. As long
    as the session `holder` lasts, the primary keeps what that state of the slot needs."""

    name: str
    state: bytes
    snapshot: bytes | None
    """See slot_queries.read_snapshot."""
    first: int
    holder: sql.Connection


class StandbySlots:
    """The copies of one standby."""

    def __init__(self, files: Files) -> None:
        self._files = files
        self._one = asyncio.Lock()
        self._restarts: dict[str, tuple[float, float]] = {}
        """For each slot, when a restart was last asked for, and the seconds until the next one."""
        self._why_missing: dict[str, str] = {}
        self._unlisted = frozenset[str]()
        """The other cluster's slots that this standby cluster does not copy."""
        self._invalidated = frozenset[str]()
        """The primary's slots of the configuration that cannot be copied any more."""
        self._turn: sql.Connection | None = None
        """A session at the primary: while it lasts, no other standby restarts for a slot."""
        self._holding: asyncio.Task[None] | None = None

    def status(
        self, config: ServerConfig, end: int
    ) -> tuple[tuple[str, ...], bool, tuple[Problem, ...]]:
        """The usable copies of a standby whose WAL ends at `end`, whether it lacks others, and
        what to report. That a nostream standby has no copies is no problem. Blocks."""
        tracked, unlisted = slot_files.tracked(config), self._unlisted
        there = slot_files.usable(config.data_dir) if tracked.names else {}
        copies = (tracked.names & there.keys()) - tracked.foreign
        have = tuple(sorted(name for name in copies if there[name] <= end or not end))
        problems: list[Problem] = []
        if (lacks := tracked.names.difference(have) | unlisted) and not config.nostream:
            whys = {
                **self._why_missing,
                **dict.fromkeys(tracked.foreign, "a slot of this name was created here: drop it"),
                **dict.fromkeys(unlisted, "list it under `slots` or `ignore_slots` of this site"),
            }
            reasons = "".join(f"; {name}: {whys[name]}" for name in sorted(lacks & whys.keys()))
            text = (
                f"no copy of the logical slots {listed(lacks)}: their consumers would miss changes "
                f"if this member became the primary{reasons}"
            )
            problems.append(Problem(SLOT_MISSING, text))
        if have and config.followed is not None:
            text = (
                f"consumers of the logical slots {listed(have)} can be ahead of this site: if it "
                "is promoted before the other one is demoted, compare their data with the primary's"
            )
            problems.append(Problem(SLOT_UNPROTECTED, text))
        return have, bool(lacks - unlisted), tuple(problems)

    def report_unlisted(self, config: ServerConfig) -> None:
        """This site has a primary now: report the slots that it did not copy. Blocks."""
        if self._unlisted:
            text = (
                f"this site was promoted without the logical slots {listed(self._unlisted)}: their "
                "consumers miss the changes that they had not read; synchronize them anew"
            )
            incidents.add(config.state_dir, Problem(SLOT_LOST, text))
            self._unlisted = frozenset[str]()

    async def keep(self, config: ServerConfig, source: Upstream) -> str:
        """Advance the copies to where the slots of the primary `source` are, and drop those that
        are of no use. Returns why the server has to be restarted; mostly empty. Raises Refused,
        Unavailable."""
        if self._one.locked():
            return ""  # A slot may have far to go.
        async with self._one:
            await self._end_turn()
            if not await self._has_work(config, source):
                if config.followed is not None and source.host:
                    # The other cluster may have slots of which this site's configuration says
                    # nothing. It may also admit only the replication role.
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
            # Without a host, the slots of the configuration are wanted but cannot be copied.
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
        """The slots at `source` that a successor needs. Copies hold back VACUUM at the primary,
        so another site keeps only those that it lists or has had."""
        if not source.host:
            self._why_missing = dict.fromkeys(config.decoding_slots, "standby_cluster has no host")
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
        """Returns the slots that take a restart: those without a copy, and those that PostgreSQL's
        own synchronization has made."""
        oldest = min(await self._files(newest_segments, config.data_dir), default=0)
        oldest *= await self._files(segment_size, config.data_dir)
        missing = set(wanted)
        async with local_session(config) as own:
            status = await status_queries.observe(own)
            if not status.in_recovery:
                raise Unavailable("postgres", "it has been promoted")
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
        return f"its PostgreSQL needs a restart for copies of the logical slots {', '.join(new)}"

    async def _is_copyable(
        self, config: ServerConfig, source: Upstream, slot: DecodingSlot
    ) -> bool:
        """Whether a restart would bring a copy, and none was asked for lately."""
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
        """Give the stopped server the logical slots of `source` that it lacks. What fails is
        logged: a standby is worth more than its slots."""
        if not source.host or config.nostream or not await self._has_work(config, source):
            return
        held: list[sql.Connection] = []
        async with AsyncExitStack() as sessions:
            try:
                async with asyncio.timeout(INSTALL_WITHIN):
                    await self._install_missing(config, source, held, sessions)
            except TimeoutError:
                log.warning("not all logical slots were copied within %g s", INSTALL_WITHIN)
            except (Refused, Unavailable) as error:
                log.warning("cannot copy the logical slots: %s", error)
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
        if not before:  # A new member expects the slots of the configuration until it knows better.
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
                log.warning("cannot copy the logical slot %s: %s", name, error)

    @asynccontextmanager
    async def _find(
        self, config: ServerConfig, source: Upstream, slot: DecodingSlot
    ) -> AsyncGenerator[_Original | None]:
        """The slot at `source`; None if there is none. Raises Refused if it cannot be copied,
        Unavailable."""
        server, name = sql.Server(source.host, source.port), slot.name
        async with sql.session(server, config.visitor, timeout=2.0, dbname=slot.database) as holder:
            since = await slot_queries.hold(holder, name)
            if since is None:
                yield None
                return
            async with restore_command.visit(config, source) as primary:
                # The slot may have moved on: then its state needs less than what is held.
                state = await slot_queries.read_state(primary.conn, name)
                start = slot_files.restart_lsn(state)
                snapshot = await slot_queries.read_snapshot(primary.conn, start)
            original = _Original(name, state, snapshot, since // primary.segment_size, holder)
            most = MOST_FETCHED // primary.segment_size
            if len(await self._lacking(config, original)) > most:
                raise Refused(
                    f"it needs more than {most} WAL segments that only {source.name} has: "
                    "let its consumer catch up"
                )
            yield original

    async def _lacking(self, config: ServerConfig, original: _Original) -> range:
        """The segments that the slot needs, and that are older than what this member has."""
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
        """End all sessions at the primary."""
        await self._let_go()
        await self._end_turn()


async def _advance(
    config: ServerConfig, copy: DecodingSlot, original: DecodingSlot, oldest: int
) -> bool:
    """Advance a copy as far as its original, or as this standby has replayed. False if the copy is
    of no use. `oldest` is the LSN at which this standby's WAL begins. Raises Unavailable."""
    # Patroni copies a slot without its WAL, and PostgreSQL does not call such a copy lost.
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
        log.warning("the copy of the logical slot %s is damaged: %s", copy.name, error)
        return False
    return True


async def _hold(config: ServerConfig, primary: sql.Connection, sessions: AsyncExitStack) -> None:
    """Keep the sessions until the primary keeps what the copies need because of this standby's
    feedback."""
    with suppress(Refused, Unavailable, TimeoutError):
        async with sessions, asyncio.timeout(HELD_FOR):
            await _wait_for_feedback(config, primary)


async def _wait_for_feedback(config: ServerConfig, primary: sql.Connection) -> None:
    """The primary shows the feedback only of a member that streams from it. On other ways, each
    server passes it on within its status interval."""
    until = float("inf")
    while time.monotonic() < until:
        if await slot_queries.protects_catalogs(primary, config.slot_of(config.name)):
            return
        if until == float("inf") and (interval := await _feedback_interval(config)):
            until = time.monotonic() + FEEDBACK_HOPS * interval
        await asyncio.sleep(POLL)


async def _feedback_interval(config: ServerConfig) -> float:
    """The seconds between this standby's reports to its upstream; 0 while it sends none."""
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
    with file_errors(f"cannot create {slot}"):
        unfinished.mkdir(mode=0o700, exist_ok=True)
        if config.owner is not None:
            os.chown(unfinished, config.owner.uid, config.owner.gid)
        write_file(unfinished / "state", original.state, config.owner)
        unfinished.rename(slot)
        fsync_dir(slot.parent)
