"""Finds the final end of a sealed standby's WAL, and whether a torn record follows it."""

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner, Poll
from pgregent.core.errors import Unavailable
from pgregent.core.types.register import Position
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.standby.seal import wait_until_sealed
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal import kept_segment, torn_record
from pgregent.postgres.wal.first_segment import complete_first_segments
from pgregent.postgres.wal.timelines import forks

SEAL_TIMEOUT = 10.0
CATCH_UP_TIMEOUT = 10.0
MAX_RECORDS = 100_000
"""How many unreplayed records a vote scans for the last complete one (about 0.5 s)."""


class SealedWal:
    """Tracks whether the WAL has been checked for a torn record (see wal.torn_record)."""

    def __init__(self, observer: Observer, files: FileRunner) -> None:
        self._observer = observer
        self._files = files
        self.needs_restart = False
        """True if recovery may have read the start of a torn record, which only a start erases."""
        self.checked = False
        """True if the WAL was checked since a walreceiver could last write to it."""

    async def check_after_replay(self, instance: Instance) -> None:
        """Wait for the seal, then look for a torn record behind the replayed WAL."""
        async with self._observer.connection(sealed=True) as conn:
            await self._wait_until_sealed(conn, instance)
            await self.note_torn_record(instance, (await status_queries.observe(conn)).replay_lsn)

    async def final_end(self, instance: Instance, expected: int = 0) -> Position:
        """Wait for the seal, repair the last segment, and return the end of WAL. If WAL up to
        `expected` was added to the files, the check of the seal also wakes recovery to read it."""
        if (end := self._observer.locked_wal_end) is not None:
            return end  # Its start has repaired the files.
        if self._observer.is_locked_out:
            raise Unavailable("postgres", "cannot seal: a system catalog is locked")
        async with self._observer.connection(sealed=True) as conn:
            await self._wait_until_sealed(conn, instance)
            position = await self._wait_for(conn, expected, SEAL_TIMEOUT)
            if position is not None:
                await self._files(complete_first_segments, instance.data_dir, position.lsn)
                await self.note_torn_record(instance, position.lsn)
                return position
        raise Unavailable("postgres", f"recovery is still reading WAL after {SEAL_TIMEOUT:.0f} s")

    async def current_end(self) -> Position | None:
        """Return the end of WAL; None while recovery is still reading."""
        if (end := self._observer.locked_wal_end) is not None:
            return end
        async with self._observer.connection() as conn:
            return await self._observer.wal_end(conn, max_records=MAX_RECORDS)

    async def _wait_until_sealed(self, conn: sql.Connection, instance: Instance) -> None:
        await wait_until_sealed(conn, instance)
        await self._files(kept_segment.put_back, instance.data_dir)

    async def keep_last_segment(self, dirs: Directories) -> None:
        """Have the next seal undo any damage that a walreceiver does to the present WAL."""
        if (end := self._observer.locked_wal_end) is None:
            async with self._observer.connection() as conn:
                status = await status_queries.observe(conn)
                end = await self._observer.wal_end(conn, status)
            end = end or Position(status.timeline, status.replay_lsn)
        await self._files(kept_segment.keep, dirs.data_dir, end.lsn, dirs.owner)

    async def note_torn_record(self, dirs: Directories, valid_lsn: int) -> None:
        is_torn = await self._files(torn_record.exists, dirs.data_dir, valid_lsn)
        self.needs_restart = is_torn or self.needs_restart
        self.checked = True

    def before_start(self, *, streams: bool) -> None:
        """Forget what the last server had read. A start erases any torn record beforehand."""
        self.needs_restart = False
        self.checked = not streams

    def expect_more(self) -> None:
        """Forget the end of WAL. Call this before adding WAL, which may fail half-way."""
        self._observer.expect_wal()
        self._observer.clear_observation()
        self.checked = False

    async def wait_for(self, lsn: int) -> None:
        """Wait until the WAL is known to reach `lsn`, for at most CATCH_UP_TIMEOUT."""
        async with self._observer.connection() as conn:
            await self._wait_for(conn, lsn, CATCH_UP_TIMEOUT)

    async def _wait_for(self, conn: sql.Connection, lsn: int, timeout: float) -> Position | None:
        """Return the end of WAL once it reaches `lsn`, or else as it is after `timeout` seconds."""
        end = None
        async for _ in Poll(timeout=timeout):
            end = await self._observer.wal_end(conn, max_records=MAX_RECORDS)
            if end is not None and end.lsn >= lsn:
                break
        return end

    async def streams_from(self, dirs: Directories, upstream: Upstream) -> bool:
        """True if the server already streams from `upstream` (perhaps set up by an earlier agent)
        and has replayed WAL of the timeline that it receives, so that no WAL is missing."""
        async with self._observer.connection() as conn:
            status = await status_queries.observe(conn)
        if (receiver := status.stream) is None:
            return False
        fork = (await self._files(forks, dirs.data_dir)).get(receiver.received_timeline)
        sender = receiver.sender_host, receiver.sender_port
        same_address = sender == (upstream.host, upstream.port)
        return same_address and (fork is None or status.replay_lsn > fork.switch_lsn)
