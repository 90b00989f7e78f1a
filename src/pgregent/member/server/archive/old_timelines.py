"""Makes a new primary archive the files of earlier timelines that the archive may lack.

A standby marks received segments as archived, so the backlog of a failed primary would never be
archived. Also, recovery stops searching for newer timelines at the first missing history file, so
the archive needs one for each skipped timeline.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import compress, islice

from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.repeated_work import Attempts
from pgregent.common.utilities.timeline_history import STUB, history_name, is_stub, parse_history
from pgregent.common.utilities.wal_names import segment_number, timeline_of
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING, ARCHIVE_GAP
from pgregent.member.server.archive import backlog, lookup
from pgregent.member.server.archive.restore_command import COMMAND_S
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.saved import incidents
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.instance import Directories
from pgregent.postgres.queries.archive import Status
from pgregent.postgres.wal import timelines
from pgregent.postgres.wal.layout import check_segment

MAX_REJECTIONS = 2
"""A file counts as archived after this many failures, each followed by a success with another."""
PROBES = 4
"""How many history files are looked up in the archive concurrently."""
HISTORY_PAUSES = Backoff(first=10.0, limit=120.0)
"""After the history files could not be queued for archiving."""

log = logging.getLogger("pgregent")


@dataclass(slots=True, kw_only=True)
class _PendingFile:
    """A file that is not archived yet."""

    rejections: int = 0
    skipped_at_count: int | None = None
    """While the archiver skips this file: its archived_count when the skipping began."""


class OldTimelineArchiver:
    """Archives the files that a primary inherited from earlier timelines. Methods raise OSError,
    Refused or Unavailable, and can then be called again."""

    def __init__(self, timeline: int, files: FileRunner, wake_archiver: Callable[[], None]) -> None:
        self.timeline = timeline
        self._files = files
        self._wake = wake_archiver
        self._pending: dict[str, _PendingFile] = {}
        self._marks = archive_status.ReadyMarks()
        self._segments_queued = self._history_queued = False
        self._history = Attempts(HISTORY_PAUSES)
        self.needs_success = False
        """True if the work can continue only after the archiver has archived another file."""

    @property
    def problems(self) -> tuple[Problem, ...]:
        text = (
            "could not archive the history files of earlier timelines, so a restore may "
            f"stop before timeline {self.timeline}: {self._history.report}"
        )
        return (Problem(kind=ARCHIVE_FAILING, text=text),) if self._history.error else ()

    @property
    def is_busy(self) -> bool:
        """True if work is due."""
        return bool(self._pending) or self._history_due

    @property
    def _history_due(self) -> bool:
        return not self._history_queued and not self._history.pause_left

    @property
    def has_pending_segments(self) -> bool:
        """True if an inherited segment is not archived yet."""
        return any(map(archive_status.is_segment, self._pending))

    async def run_pass(
        self, config: ServerConfig, status: Status, notes: ArchiveState
    ) -> ArchiveState:
        """Do the work that is due, and return the updated state."""
        self.needs_success = False
        if not self._segments_queued:
            await self._queue_segments(config, status, notes)
            self._segments_queued = True
        await self._skip_rejected(config, status)
        await self._update_pending(config, status)
        if self._history_due:
            try:
                self._history_queued = await self.queue_history(config, status, notes.history)
            except (Refused, Unavailable, OSError) as error:
                # The watermark must still advance: the slots of all members follow it.
                self._history.note_failure(error)
        if self._history_queued and all(map(archive_status.is_segment, self._pending)):
            notes = replace(notes, history=self.timeline)
            self._history.reset()
        left = await asyncio.to_thread(self._oldest_waiting, config)
        size = status.segment_size
        numbers = (segment_number(name, size) for name in left if archive_status.is_segment(name))
        return replace(notes, watermark=min([status.lsn // size, *numbers]), guessed=False)

    def _oldest_waiting(self, dirs: Directories) -> list[str]:
        """Return files among which is the oldest segment that is not archived."""
        marked = self._marks.segments(dirs)
        existing = (name for name in marked if (dirs.data_dir / "pg_wal" / name).exists())
        return [*islice(existing, 1), *self._pending.keys() - marked]

    def _archived(self, dirs: Directories) -> list[str]:
        """Return the pending files that have been archived."""
        unmarked = self._pending.keys() - self._marks.segments(dirs)
        return [name for name in unmarked if archive_status.is_done(dirs, name)]

    async def queue_segments_again(
        self, config: ServerConfig, status: Status, notes: ArchiveState
    ) -> None:
        """Once the server has stopped, queue the files that no pass has queued, or that are being
        skipped."""
        if not self._segments_queued:
            await self._queue_segments(config, status, notes)
        skipped = [name for name, one in self._pending.items() if one.skipped_at_count is not None]
        await self._queue(config, skipped)

    async def _queue(self, dirs: Directories, names: Sequence[str]) -> None:
        if names:
            await self._files(archive_status.mark_ready, dirs, *names)
            for name in names:
                self._pending.setdefault(name, _PendingFile()).skipped_at_count = None
            self._wake()

    async def _queue_segments(
        self, config: ServerConfig, status: Status, notes: ArchiveState
    ) -> None:
        if not (watermark := notes.watermark) or self.timeline == 1:
            return
        if notes.guessed:
            text = (
                f"WAL from before timeline {self.timeline} may be missing from the archive: this "
                "member could not query the former primary's archive status; check the archive, "
                "or take a new base backup"
            )
            await self._files(incidents.add, config.state_dir, Problem(kind=ARCHIVE_GAP, text=text))
        here, gone = await asyncio.to_thread(self._find_segments, config, status, watermark)
        if gone:
            text = (
                f"WAL segments {gone[0]} to {gone[-1]} may be missing from the archive: the former "
                "primary had not archived them, and the new primary does not have them; take a "
                "new base backup"
            )
            await self._files(incidents.add, config.state_dir, Problem(kind=ARCHIVE_GAP, text=text))
        # The former primary archived in order, and may have got further than this member knows.
        while here and await lookup.is_archived_by_cp(config, status.command, here[0]):
            await self._files(archive_status.mark_done, config, here.pop(0))
        await self._queue(config, here)

    def _find_segments(
        self, dirs: Directories, status: Status, watermark: int
    ) -> tuple[list[str], list[str]]:
        """Return the segments from `watermark` to the fork: those in pg_wal, and those missing."""
        history = (dirs.data_dir / "pg_wal" / history_name(self.timeline)).read_bytes()
        size = status.segment_size
        system_id = status.system_id
        ends = [entry.switch_lsn // size for entry in parse_history(history)]
        here = list[str]()
        gone = list[str]()
        for number in range(watermark, ends[-1] if ends else 0):
            name = timelines.segment_in_history(history, self.timeline, number, size)
            try:
                with open(dirs.data_dir / "pg_wal" / name, "rb") as file:
                    check_segment(file, name, system_id)
                here.append(name)
            except Refused, OSError:
                gone.append(name)
        return here, gone

    async def queue_history(self, config: ServerConfig, status: Status, done: int) -> bool:
        """Queue the history files above timeline `done`. Return False if it is too early."""
        if self.timeline in (1, done):
            return True
        # Recovery must not find a stub before it can find the real file above.
        own = history_name(self.timeline)
        if not await asyncio.to_thread(archive_status.is_done, config, own):
            if not await asyncio.to_thread(archive_status.is_ready, config, own):
                await self._files(_mark_ready_unless_done, config, own)  # Archiving was off then.
                self._wake()
            return False
        history = await asyncio.to_thread((config.data_dir / "pg_wal" / own).read_bytes)
        ancestors = [entry.timeline for entry in parse_history(history)] or [1]
        # An abandoned timeline may have had another archive, as a rehearsal has. Timelines up to
        # the first ancestor belong to the cluster before a major upgrade.
        numbers = range((done if done in ancestors else ancestors[0]) + 1, self.timeline)
        if numbers and (status.failing_on or not status.archived_recently):
            # A probe cannot tell a missing file from an archive that is down.
            self.needs_success = True
            return False
        await self._files(
            timelines.write_history_chain, config.data_dir, self.timeline, history, config.owner
        )
        have = await asyncio.to_thread(timelines.history_files, config.data_dir)
        # Highest first, so that recovery finds no stub below a gap. Each batch is queued at once,
        # so that the archiver takes it before this timeline's first segment.
        for top in numbers[::-PROBES]:
            batch = {history_name(n): have[n] for n in numbers if top - PROBES < n <= top}
            probes = (_needs_archiving(config, status, *file) for file in batch.items())
            lacking = [*compress(batch, await asyncio.gather(*probes))]
            if not self.problems and any(is_stub(batch[name]) for name in lacking):
                await _check_archive_readable(config, status.command, own)
            await self._queue(config, lacking)
        return True

    async def _skip_rejected(self, config: ServerConfig, status: Status) -> None:
        """Keep an inherited file from blocking all others: a command like `test ! -f … && cp …`
        fails forever on a file that the archive already has."""
        name = status.failing_on
        if not name or timeline_of(name) >= self.timeline:
            return
        if not await asyncio.to_thread(archive_status.is_ready, config, name):
            return
        offer = self._pending.setdefault(name, _PendingFile())
        if await lookup.is_archived_by_cp(config, status.command, name):
            await self._files(archive_status.mark_done, config, name)
        else:
            await self._files(archive_status.unmark_ready, config, name)
            offer.skipped_at_count = status.archived_count
        self._wake()

    async def _update_pending(self, config: ServerConfig, status: Status) -> None:
        """Forget archived files, and queue skipped ones again once another file has succeeded."""
        again = list[str]()
        for name in await asyncio.to_thread(self._archived, config):
            del self._pending[name]
        for name, offer in list(self._pending.items()):
            if offer.skipped_at_count is None:
                continue
            if status.archived_count == offer.skipped_at_count or not status.archived_count:
                self.needs_success = True
                continue
            offer.rejections += 1
            if status.last_archived != name:  # The archiver tries a file three times.
                is_last = offer.rejections >= MAX_REJECTIONS
                if not (is_last and await self._conclude(config, status, name)):
                    again.append(name)
                    continue
            await self._files(archive_status.mark_done, config, name)
            del self._pending[name]
        await self._queue(config, again)

    async def _conclude(self, config: ServerConfig, status: Status, name: str) -> bool:
        """Archive or report a file that fails while others succeed. Return False if the archive
        turns out to be down.

        With pgBackRest's archive-async, neither outcome says anything of the archive now: a success
        may be an earlier push, and a failure a long wait for other files. So ask synchronously."""
        if "archive-push" in status.command:
            if await _is_pushed(config, status.command, name):
                return True
            if not await _is_pushed(config, status.command, history_name(self.timeline)):
                return False
        await self._report_rejected(config, status, name)
        return True

    async def _report_rejected(self, config: ServerConfig, status: Status, name: str) -> None:
        """Report a file that the archive rejects while it accepts others."""
        segment = archive_status.is_segment(name)
        if segment and not await lookup.has_identical_file(config, status.command, name):
            text = (
                f"WAL segment {name} may be missing or incomplete in the archive: archive_command "
                "fails for it but works for other files; take a new base backup"
            )
            if not (lookup.derive_restore_command(status.command) or config.restore_command):
                text += ", or check that file; if restore_command is set, the agent checks it"
            await self._files(incidents.add, config.state_dir, Problem(kind=ARCHIVE_GAP, text=text))
        else:
            log.warning(
                "archive_command fails for %s but works for other files: assuming that an earlier "
                "primary archived it",
                name,
            )


async def _is_pushed(config: ServerConfig, archive_command: str, name: str) -> bool:
    """Run archive_command, and return True if it succeeds. Raises Unavailable if it hangs."""
    try:
        await backlog.archive_file(config, archive_command, name, COMMAND_S)
    except Refused:
        return False
    return True


def _mark_ready_unless_done(dirs: Directories, name: str) -> None:
    if not archive_status.is_done(dirs, name):
        archive_status.mark_ready(dirs, name)


async def _check_archive_readable(dirs: Directories, archive_command: str, name: str) -> None:
    """Raise Unavailable if the archive cannot be read right now. Only the first attempt checks
    this: a command that can never read must not keep restores from finding the new timeline."""
    command = lookup.derive_restore_command(archive_command)
    if command and not await lookup.fetch_history(dirs, command, name):
        raise Unavailable("archive", f"{name} was archived, but could not be read back")


async def _needs_archiving(config: ServerConfig, status: Status, name: str, own: bytes) -> bool:
    """True if a history file must be archived. Backup tools overwrite a real one with a stub."""
    if command := lookup.wal_archive_reader(status.command, status.system_id):
        # Its push repairs a truncated file, and refuses a different one.
        return await lookup.fetch_history(config, command, name) != own
    if command := lookup.derive_restore_command(status.command):
        found = await lookup.fetch_history(config, command, name)
        return not found or (found == STUB and not is_stub(own))
    if not is_stub(own):
        return True
    # restore_command may read another cluster's archive: a stub there says nothing of this one.
    return await lookup.fetch_history(config, config.restore_command, name) in (None, b"", STUB)
