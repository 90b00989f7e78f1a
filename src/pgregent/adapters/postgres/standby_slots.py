"""Keeps copies of the primary's permanent slots on a standby. After a failover, whoever reads WAL
through such a slot goes on at the new primary, and misses nothing.

From PostgreSQL 17 on, a standby copies logical slots by itself. An older one cannot create a copy
while it runs, so the agent puts the slot's file into the data directory before a start.
"""

import asyncio
import logging
import os
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pgregent.adapters.postgres import restored, slot_files, slot_queries, sql, wal
from pgregent.adapters.postgres.copies import Files
from pgregent.adapters.postgres.layout import ServerConfig
from pgregent.adapters.postgres.render import fsync_dir, refusal, write_file
from pgregent.adapters.postgres.slot_queries import COPIES_SLOTS
from pgregent.adapters.postgres.wal import SEGMENT_SIZE
from pgregent.core.errors import Refused, Unavailable
from pgregent.ports.postgres import Upstream

MOST_SEGMENTS = 64
"""WAL segments, at most, that are fetched for one slot: 1 GB."""
ASK_AGAIN = 600.0
"""Seconds between two restarts for the same slot, if the first one did not help."""
HELD_FOR = 60.0
"""Seconds, at most, for which a new copy's WAL and catalogs are held at the primary. The standby's
feedback, which takes over from that, comes as soon as the standby streams."""
INSTALL_WITHIN = 10.0
"""Seconds: an election may need this standby's vote."""
POLL = 0.2
HASTEN_FOR, HASTEN_EVERY = 20.0, 2.0
"""Seconds. PostgreSQL logs each reload."""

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
        self._asked: dict[str, float] = {}
        self._hastened = frozenset[str]()
        """The slots that are still missing after the agent has hastened their copies."""
        self._turn: sql.Connection | None = None
        """A session at the primary: while it lasts, no other standby restarts for a slot."""
        self._holding: asyncio.Task[None] | None = None
        self._whole = False
        """Whether all logical slots of the primary have been seen here since the last start."""

    def lack(self, config: ServerConfig) -> bool:
        """Whether consumers of logical slots might miss commits if this standby were promoted."""
        return bool(config.decoding_slots) and not self._whole

    async def keep(self, config: ServerConfig, source: Upstream) -> str:
        """Create the copies that are missing, and move the others forward to where the primary's
        slots are. Returns why the server has to be started again; mostly empty. Raises Refused,
        Unavailable."""
        wanted = config.permanent_slots | config.decoding_slots.keys()
        if self._one.locked():
            return ""  # A slot may have far to go.
        async with self._one:
            await self._end_turn()
            if not wanted:
                return ""
            await self._files(slot_files.note_made, config, wanted)
            own = await _log_in(config)
            try:
                oldest = min(await self._files(wal.newest_segments, config.data_dir), default=0)
                async with restored.visit(config, source) as primary:
                    await _copy_physical(own, primary.conn, config, primary.name)
                    missing = await _keep_decoding(own, primary.conn, config, oldest)
                    self._whole = not missing
                    if config.major >= COPIES_SLOTS:
                        await self._hasten(own, primary.conn, missing)
                        return ""
            finally:
                await sql.close(own)
            return await self._why_restart(config, source, missing)

    async def _hasten(
        self, own: sql.Connection, primary: sql.Connection, missing: frozenset[str]
    ) -> None:
        """Have PostgreSQL copy the slots soon. It could take half a minute to look for new ones,
        and keeps a copy only once the primary has logged its running transactions again and a
        consumer has moved the slot. If nobody reads from a slot, this gives up."""
        until = time.monotonic() + HASTEN_FOR
        while missing - self._hastened and time.monotonic() < until:
            with suppress(Refused):  # The role may lack the right: then it takes longer.
                await slot_queries.log_running_transactions(primary)
            await sql.reload(own)
            await asyncio.sleep(HASTEN_EVERY)
            missing -= (await slot_queries.decoding_slots(own)).keys()
        self._hastened = missing

    async def _why_restart(
        self, config: ServerConfig, source: Upstream, missing: frozenset[str]
    ) -> str:
        new = await self._copyable(config, source, missing)
        if not new:
            return ""
        turn = await sql.connect(sql.Server(source.host, source.port), config.visitor, timeout=5.0)
        if not await slot_queries.take_turn(turn):
            await sql.close(turn)
            for name in new:
                del self._asked[name]
            return ""
        self._turn = turn
        return f"its PostgreSQL needs a restart for copies of the logical slots {', '.join(new)}"

    async def _copyable(
        self, config: ServerConfig, source: Upstream, missing: frozenset[str]
    ) -> list[str]:
        """Those that can be copied, and that no restart was asked for lately."""
        now, found = time.monotonic(), list[str]()
        for name in sorted(missing):
            if now - self._asked.get(name, -ASK_AGAIN) < ASK_AGAIN:
                continue
            self._asked[name] = now
            try:
                if (original := await self._find(config, source, name)) is not None:
                    await sql.close(original.holder)
                    found.append(name)
            except (Refused, Unavailable) as error:
                log.warning("cannot copy the logical slot %s: %s", name, error)
        return found

    async def _end_turn(self) -> None:
        if self._turn is not None:
            turn, self._turn = self._turn, None
            await sql.close(turn)

    async def install(self, config: ServerConfig, source: Upstream) -> None:
        """Give the stopped server the logical slots of `source` that it lacks. What fails is
        logged: a standby is worth more than its slots."""
        self._whole = False
        if not config.decoding_slots or config.major >= COPIES_SLOTS:
            return
        held: list[sql.Connection] = []
        try:
            async with asyncio.timeout(INSTALL_WITHIN):
                await self._install_missing(config, source, held)
        except TimeoutError:
            log.warning("not all logical slots were copied within %g s", INSTALL_WITHIN)
        except BaseException:
            for conn in held:
                await sql.close(conn)
            raise
        if held:
            await self._let_go()
            self._holding = asyncio.create_task(_hold(config, held))

    async def _install_missing(
        self, config: ServerConfig, source: Upstream, held: list[sql.Connection]
    ) -> None:
        for name in sorted(config.decoding_slots):
            if (_home(config) / name / "state").exists():
                continue
            try:
                if (original := await self._find(config, source, name)) is not None:
                    held.append(original.holder)
                    await self._install(config, source, original)
            except (Refused, Unavailable) as error:
                log.warning("cannot copy the logical slot %s: %s", name, error)

    async def _find(self, config: ServerConfig, source: Upstream, name: str) -> _Original | None:
        """The slot at `source`; None if there is none. Raises Refused if it cannot be copied,
        Unavailable."""
        server, database = (
            sql.Server(source.host, source.port),
            config.decoding_slots[name].database,
        )
        holder = await sql.connect(server, config.visitor, timeout=2.0, dbname=database)
        try:
            since = await slot_queries.hold(holder, name)
            if since is None:
                await sql.close(holder)
                return None
            async with restored.visit(config, source) as primary:
                # The slot may have moved on: then its state needs less than what is held.
                state = await slot_queries.read_state(primary.conn, name)
                start = slot_files.restart_lsn(state)
                snapshot = await slot_queries.read_snapshot(primary.conn, start)
            original = _Original(name, state, snapshot, since // SEGMENT_SIZE, holder)
            if (lacking := len(await self._lacking(config, original))) > MOST_SEGMENTS:
                raise Refused(f"it needs {lacking} WAL segments that only {source.name} has")
        except BaseException:
            await sql.close(holder)
            raise
        return original

    async def _lacking(self, config: ServerConfig, original: _Original) -> range:
        """The segments that the slot needs, and that are older than what this member has."""
        have = await self._files(wal.newest_segments, config.data_dir)
        return range(original.first, min(have, default=original.first))

    async def _install(self, config: ServerConfig, source: Upstream, original: _Original) -> None:
        async with restored.visit(config, source) as primary:
            for number in reversed(await self._lacking(config, original)):
                file = primary.file_of(number)
                content = await sql.read_wal(primary.conn, file)
                if not content:
                    raise Refused(f"{primary.name} has removed {file}")
                path = config.data_dir / "pg_wal" / "RECOVERYXLOG"
                await self._files(write_file, path, content, config.owner)
                await self._files(restored.place, config, path, file, primary)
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


async def keep_physical(config: ServerConfig, files: Files, leader: Upstream | None) -> None:
    """Keep the permanent physical slots on a member of a standby cluster: on its leader (None), or
    copies of those that `leader` has. Raises Refused, Unavailable."""
    if not config.permanent_slots:
        return
    await files(slot_files.note_made, config, config.permanent_slots)
    own = await _log_in(config)
    try:
        if leader is None:
            have = {slot.name for slot in await slot_queries.slots(own)}
            for name in sorted(config.permanent_slots - have):
                await slot_queries.create_slot(own, name)
            return
        address = sql.Server(leader.host, leader.port)
        there = await sql.connect(address, config.visitor, timeout=5.0)
        try:
            await _copy_physical(own, there, config, leader.name)
        finally:
            await sql.close(there)
    finally:
        await sql.close(own)


async def _log_in(config: ServerConfig, database: str = "") -> sql.Connection:
    return await sql.connect(
        config.local, config.superuser, timeout=2.0, dbname=database, superuser=True
    )


async def _copy_physical(
    own: sql.Connection, primary: sql.Connection, config: ServerConfig, source: str
) -> None:
    """`source` is the name of the member that `primary` leads to. It has no slot of its own name,
    and a copy from its time as a standby would never move on."""
    there = {s.name: s for s in await slot_queries.slots(primary)}
    here = {s.name: s for s in await slot_queries.slots(own)}
    if (left := config.slot_of(source)) in config.permanent_slots & here.keys() - there.keys():
        await slot_queries.drop_idle(own, left)
    for name in sorted(config.permanent_slots & there.keys()):
        if name not in here:
            await slot_queries.create_slot(own, name)
        elif there[name].restart_lsn > here[name].restart_lsn > 0:
            await slot_queries.advance(own, name, there[name].restart_lsn)


async def _keep_decoding(
    own: sql.Connection, primary: sql.Connection, config: ServerConfig, oldest: int
) -> frozenset[str]:
    """Look after the logical slots; returns those that are not here yet. `oldest` is the number of
    this standby's oldest WAL segment."""
    there = await slot_queries.decoding_slots(primary)
    here = await slot_queries.decoding_slots(own)
    native = config.major >= COPIES_SLOTS
    for name, slot in [*here.items()]:
        # A former primary's failover slot keeps PostgreSQL from copying the new primary's.
        left = slot.failover and not slot.synced
        # Patroni copies a slot without its WAL, and PostgreSQL does not call such a copy lost.
        lost = slot.lost or slot.restart_lsn // SEGMENT_SIZE < oldest
        useless = left if native else lost and name in config.decoding_slots
        if useless and not slot.active:
            await slot_queries.drop_slot(own, name)
            del here[name]
    wanted = config.decoding_slots.keys() & there.keys()
    for name in sorted(wanted & here.keys()) if not native else ():
        if there[name].confirmed_lsn > here[name].confirmed_lsn:
            await _advance_in(config, here[name].database, name, there[name].confirmed_lsn)
    return frozenset(wanted - here.keys())


async def _advance_in(config: ServerConfig, database: str, name: str, lsn: int) -> None:
    conn = await _log_in(config, database)
    try:
        await slot_queries.advance(conn, name, lsn)
    finally:
        await sql.close(conn)


async def _hold(config: ServerConfig, held: list[sql.Connection]) -> None:
    """Keep the sessions until the primary keeps what the copies need because of this standby's
    feedback."""
    until = time.monotonic() + HELD_FOR
    try:
        with suppress(Refused, Unavailable):
            while time.monotonic() < until:
                if await slot_queries.protects_catalogs(held[0], config.slot_of(config.name)):
                    break
                await asyncio.sleep(POLL)
    finally:
        for conn in held:
            await sql.close(conn)


def _home(config: ServerConfig) -> Path:
    return config.data_dir / "pg_replslot"


def _write_state(config: ServerConfig, original: _Original) -> None:
    """Put the slot's files in place. PostgreSQL removes a directory whose name ends in .tmp."""
    slot = _home(config) / original.name
    unfinished = slot.with_name(f"{original.name}.tmp")
    if original.snapshot is not None:
        file = slot_queries.snapshot_name(slot_files.restart_lsn(original.state))
        path = config.data_dir / "pg_logical" / "snapshots" / file
        write_file(path, original.snapshot, config.owner)
    try:
        unfinished.mkdir(mode=0o700, exist_ok=True)
        if config.owner is not None:
            os.chown(unfinished, config.owner.uid, config.owner.gid)
        write_file(unfinished / "state", original.state, config.owner)
        unfinished.rename(slot)
        fsync_dir(slot.parent)
    except OSError as error:
        raise refusal(error, f"cannot create {slot}") from error
