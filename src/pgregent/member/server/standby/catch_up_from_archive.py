"""Restores WAL from the archive for a running standby: WAL that its upstream has removed and, in a
standby cluster, all further WAL while the upstream is unreachable and before a promotion.

An upstream sends no WAL that comes after a removed segment, so normally no walreceiver writes to
the files that are installed here; one that does writes the same bytes. Recovery finds them in
pg_wal.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

from pgregent.common.periodic.work import ReportedElsewhere, Work
from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner, Poll, now
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.timeline_history import fork_point
from pgregent.common.utilities.wal_names import format_lsn, segment_number
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import ARCHIVE_GAP
from pgregent.core.types.register import Position
from pgregent.core.wal import skipped_timelines
from pgregent.member.server.archive import restore_command
from pgregent.member.server.monitor import end_of_wal
from pgregent.member.server.monitor.observer import RECOVERY_POLLS_WITHIN, Observer
from pgregent.member.server.saved import incidents
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby import divergence, upstream_archive, upstream_host
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries import wal as wal_queries
from pgregent.postgres.wal.timelines import read_history, wal_timeline_at

RETRY_S = 1.0
REPLAY_TIMEOUT = 15.0
"""Seconds without progress after which replay counts as stuck."""
TERMINATE_QUERIES_AFTER = 2.0
"""Seconds without replay progress after which a promotion terminates conflicting queries."""
LAST_COMMAND_S = 30.0
"""Seconds that restore_command may take for one file while a promotion waits."""
ATTEMPTS = 3
"""How many times a promotion tries to read a failing archive."""
STARTING_BATCH = 256 << 20
"""Bytes of WAL (at least two segments) to restore at once for a server that is starting up."""

_FETCHED = "xlogtemp.0"
"""The name of a segment between its fetch and its installation. PostgreSQL removes such a file
after a crash; its own have a process ID in their names."""
_RESTORE_FAILED = "%s has removed WAL that this standby needs, and restoring it failed: %s"

log = logging.getLogger("pgregent")


class ArchiveRestorer:
    """Restores segments from the archive into pg_wal as recovery needs them."""

    def __init__(
        self,
        config: ServerConfig,
        files: FileRunner,
        observer: Observer,
        *,
        promoting: bool = False,
        on_restored: Callable[[], None] = lambda: None,
    ) -> None:
        self._config = config
        self._files = files
        self._observer = observer
        self._promoting = promoting
        self._on_restored = on_restored
        self._timeout = LAST_COMMAND_S if promoting else restore_command.COMMAND_S
        self.timelines = upstream_archive.ArchivedTimelines(config, self._timeout)
        self.restored: set[str] = set()
        """The restored segments in which recovery may still be waiting."""
        self.failed_for = 0.0
        """Seconds for which the archive has lacked a segment that the upstream has removed."""
        self._failing_since: float | None = None
        self._last_error = ""
        self._is_needed = True
        self._upstream_segment = 0
        """The segment that the upstream was writing when this round began."""
        self._wanted_segment = -1
        """The segment that this round has last asked the archive for."""

    async def run(self, source: Upstream, work: Work) -> None:
        """Restore the WAL that `source` has removed, whenever recovery waits for it, until `source`
        has the rest. A nostream standby gets all its WAL this way.

        Do not cancel this because the standby is streaming: a walreceiver also reports that state
        briefly before it learns that the segment is gone.
        """
        while self._is_needed:
            with work.attempt():
                await self._run_round(source)
            await asyncio.sleep(RETRY_S)

    async def _run_round(self, source: Upstream) -> None:
        """Restore what the standby cannot stream. Raises Refused if a nostream standby cannot
        restore a finished segment. After the other failures, the standby is reported as not
        streaming, or as lagging."""
        # The operator may have corrected restore_command meanwhile.
        config = self._config = self.timelines.config = self._observer.config
        self._wanted_segment = -1
        try:
            await self._restore_removed(source)
            self._is_needed = config.nostream
        except Unavailable as error:  # The upstream or this standby did not answer.
            self._failing_since = None
            self.failed_for = 0.0
            if config.upstream_cluster is not None:
                self._is_needed = await self._restore_without_upstream()
            raise ReportedElsewhere(error) from error
        except Refused as error:
            absent = isinstance(error, restore_command.NotArchived)
            if config.nostream:
                # Some commands have an exit code of their own for a file that is not archived yet.
                if absent or self._wanted_segment >= self._upstream_segment:
                    return
                raise
            self._failing_since = (absent and self._failing_since) or now()
            self.failed_for = now() - self._failing_since
            if str(error) != self._last_error:
                self._last_error = str(error)
                log.warning(_RESTORE_FAILED, source.name, error)
            raise ReportedElsewhere(error) from error

    async def _restore_removed(self, source: Upstream) -> None:
        """Restore the WAL on the timeline history of `source` that it no longer has."""
        config = self._config
        async with upstream_host.session(config, source) as conn:
            status = await status_queries.observe(conn)
            if status.in_recovery and config.upstream_cluster is None:
                raise Unavailable("postgres", f"{source.name} is not the primary yet")
            timeline = status.timeline
            size = status.wal_segment_size
            self._upstream_segment = status.end_lsn // size
            history = await wal_queries.history(conn, timeline)
            lineage = restore_command.Lineage(
                system_id=status.system_identifier,
                timeline=timeline,
                history=history,
                segment_size=size,
            )
            if config.upstream_cluster is not None and await self._has_diverged(lineage):
                return  # The upstream's segments would hide that this standby needs a rewind.
            if config.nostream:
                await self._files(restore_command.write_history, config, config.data_dir, lineage)
            await self._restore_segments(lineage, None if config.nostream else conn)
        self._failing_since = None
        self.failed_for = 0.0

    async def _has_diverged(self, lineage: restore_command.Lineage) -> bool:
        """True if this standby's WAL has diverged from `lineage`."""
        end = await self._replay_position(await self.wait_for_replay())
        ours = await self._files(read_history, self._config.data_dir, end.timeline)
        return divergence.divergence_point(end, ours, lineage.timeline, lineage.history) != 0

    async def _replay_position(self, status: status_queries.PgStatus) -> Position:
        lsn = status.replay_lsn
        data_dir = self._config.data_dir
        return Position(await self._files(wal_timeline_at, data_dir, lsn) or status.timeline, lsn)

    async def _restore_without_upstream(self) -> bool:
        """Restore all WAL in the archive. Return False instead if the standby is streaming,
        although its agent cannot connect to the upstream."""
        with contextlib.suppress(Refused, Unavailable):
            async with self._observer.connection() as conn:
                if (await status_queries.observe(conn)).stream is not None:
                    return False
            await self.restore_to_end()
        return True

    async def restore_to_end(self) -> None:
        """Restore all further WAL along the newest archived timeline that this standby can follow.
        Raises Refused at the first segment that cannot be restored, Unavailable."""
        status = await self.wait_for_replay()
        gap = skipped_timelines.LONGEST_GAP if self._promoting else 0
        end = await self._replay_position(status)
        lineage = await self.timelines.lineage(status.system_identifier, end, gap)
        await self._restore_segments(lineage, None)

    async def _restore_segments(
        self, lineage: restore_command.Lineage, upstream: sql.Connection | None
    ) -> None:
        """Restore segments in order, until `upstream` can send the next one."""
        config = self._config
        number = -1
        size = lineage.segment_size
        while True:
            wanted = (await self.wait_for_replay()).replay_lsn // size
            number = max(number + 1, wanted)
            if upstream is not None and not await _has_removed(upstream, number):
                return
            name = lineage.segment_name(number)
            if name in self.restored:
                continue  # Its last record continues in the next segment.
            self._wanted_segment = number
            path = await restore_command.fetch(config, config.data_dir, name, timeout=self._timeout)
            self._observer.restored_lsn = (number + 1) * size
            await self._files(self._install, path, name, lineage)
            self.restored = {n for n in self.restored if segment_number(n, size) >= wanted} | {name}
            self._failing_since = None
            self.failed_for = 0.0
            self._on_restored()

    def _install(self, path: Path, name: str, lineage: restore_command.Lineage) -> None:
        restore_command.write_history(self._config, self._config.data_dir, lineage)
        restore_command.install(self._config, path, name, lineage)
        self._observer.restored_at = now()
        self._observer.restored_segment = name

    async def wait_for_replay(self) -> status_queries.PgStatus:
        """Wait until recovery needs more WAL, and return the standby's status. Raises Unavailable,
        also if replay is stuck."""
        replayed = 0
        async for poll in Poll(timeout=REPLAY_TIMEOUT, interval=0.02):
            async with self._observer.connection() as conn:
                waits = await status_queries.is_waiting_for_wal(conn)
                status = await status_queries.observe(conn)
                if waits:
                    return status
                if status.replay_lsn != replayed:
                    replayed = status.replay_lsn
                    poll.extend()
                elif self._promoting and poll.waited >= TERMINATE_QUERIES_AFTER:
                    await promotion_queries.terminate_sessions_blocking_replay(conn)
        raise Unavailable("postgres", f"replay is stuck at {format_lsn(replayed)}")


async def _has_removed(upstream: sql.Connection, number: int) -> bool:
    """True if `upstream` had this segment and removed it; False if it does not exist yet."""
    status = await status_queries.observe(upstream)
    start = number * status.wal_segment_size
    if status.end_lsn <= start:
        return False
    return not await wal_queries.has_wal(upstream, start + 1)


async def restore_during_startup(
    config: ServerConfig, files: FileRunner, observer: Observer, source: Upstream, first: int
) -> None:
    """Restore the segments from `first` on that `source` has removed, or all with nostream, for a
    server that does not accept connections yet; only one batch if the timeline to follow may
    change. A standby cluster uses a newer timeline only if replay is certainly before its fork:
    otherwise its segments would hide that a rewind is needed. Elsewhere the core has ruled that
    out. Raises Refused, Unavailable."""
    control = await files(config.control_data)
    timeline = control.newest_timeline
    history = await files(read_history, config.data_dir, timeline)
    size = control.wal_segment_size
    lineage = restore_command.Lineage(
        system_id=control.system_identifier, timeline=timeline, history=history, segment_size=size
    )
    async with upstream_host.session(config, source) as upstream:
        status = await status_queries.observe(upstream)
        newer = status.timeline
        count = max(STARTING_BATCH // size, 2)
        end = first + count
        theirs = await wal_queries.history(upstream, newer)
        fork = fork_point(theirs, timeline) or 0
        is_before_fork = first < fork // size and control.min_recovery_end_lsn <= fork
        if is_before_fork or config.upstream_cluster is None:
            lineage = restore_command.Lineage(
                system_id=control.system_identifier,
                timeline=newer,
                history=theirs,
                segment_size=size,
            )
            await files(restore_command.write_history, config, config.data_dir, lineage)
            end += end == fork // size  # A batch that began at the fork could not decide this.
        # Until its promotion, the archive may have WAL of the old primary that `source` lacks.
        has_forked = not status.in_recovery or config.upstream_cluster is not None
        takes_all = config.nostream and has_forked and lineage.timeline == newer
        is_final = not status.in_recovery and lineage.timeline == newer

        async def is_needed(number: int) -> bool:
            return observer.is_starting() and (takes_all or await _has_removed(upstream, number))

        batch = range(first, end)
        while await restore_batch(config, files, observer, lineage, batch, is_needed=is_needed):
            if not is_final or not await recovery_reaches(config, observer, batch[-1]):
                return
            batch = range(batch.stop, batch.stop + count)


async def restore_batch(
    config: ServerConfig,
    files: FileRunner,
    observer: Observer,
    lineage: restore_command.Lineage,
    numbers: range,
    *,
    is_needed: Callable[[int], Awaitable[bool]],
) -> bool:
    """Restore these segments in order, and return False at the first one that is not needed. Each
    is fetched while the one before is checked and written to disk. Only one restore_command runs
    at a time, as under PostgreSQL. Raises Refused, Unavailable."""

    async def fetch(number: int) -> Path | None:
        if number not in numbers or not await is_needed(number):
            return None
        return await restore_command.fetch(config, config.data_dir, lineage.segment_name(number))

    fetching = asyncio.create_task(fetch(numbers.start))
    try:
        for number in numbers:
            if (path := await fetching) is None:
                return False
            name = lineage.segment_name(number)
            with file_errors(f"could not install {name}"):
                path = await files(path.replace, path.with_name(_FETCHED))
            fetching = asyncio.create_task(fetch(number + 1))
            observer.restored_lsn = (number + 1) * lineage.segment_size
            await files(restore_command.install, config, path, name, lineage)
            observer.restored_at = now()
            observer.starting_wal_end = None
        return True
    finally:
        fetching.cancel()
        await asyncio.gather(fetching, return_exceptions=True)


async def recovery_reaches(dirs: Directories, observer: Observer, number: int) -> bool:
    """Wait until a starting server has read its WAL up to this segment, so that restored WAL does
    not pile up. Return False if it stops starting, or takes long. Raises Refused."""
    async for _ in Poll(timeout=REPLAY_TIMEOUT, interval=divergence.AWAITED_CHECK_INTERVAL):
        if (postmaster := observer.postmaster) is None or not observer.is_starting():
            break
        awaited = await asyncio.to_thread(end_of_wal.awaited_segment, dirs, postmaster)
        if awaited is not None and awaited >= number:
            return True
    return False


async def replay_whole_archive(config: ServerConfig, files: FileRunner, observer: Observer) -> int:
    """Make a sealed standby replay all WAL that the upstream cluster has archived. Return the
    newest timeline in the archive, or 0 if unknown. Never raises: a failing archive must not
    prevent the promotion."""
    command = await files(upstream_archive.command, config)
    if not command:
        return 0
    config = replace(config, restore_command=command)
    restorer = ArchiveRestorer(config, files, observer, promoting=True)
    # Until recovery has read the new configuration, it may run restore_command itself.
    await asyncio.sleep(RECOVERY_POLLS_WITHIN)
    if why := await _restore_with_retries(restorer):
        text = f"promoted before all WAL in the upstream cluster's archive was replayed: {why}"
        await files(incidents.add, config.state_dir, Problem(kind=ARCHIVE_GAP, text=text))
    with contextlib.suppress(Refused, Unavailable):
        replayed = 0
        while restorer.restored and replayed < (
            lsn := (await restorer.wait_for_replay()).replay_lsn
        ):
            replayed = lsn
            await asyncio.sleep(3 * RECOVERY_POLLS_WITHIN)
    return restorer.timelines.newest


async def _restore_with_retries(restorer: ArchiveRestorer) -> str:
    """Restore the archive to its end. Return the error, or "" on success."""
    why = ""
    for attempt in range(ATTEMPTS):
        await asyncio.sleep(RETRY_S if attempt else 0.0)
        try:
            await restorer.restore_to_end()
        except restore_command.NotArchived:
            return ""
        except Refused as error:
            why = str(error)
        except Unavailable as error:
            return str(error)
    return why
