"""One pass over the archive of a running server: from its status to the WAL that it has to keep."""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass, replace

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.wal_names import segment_number
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING
from pgregent.member.server.archive import saved_state, standby_slot
from pgregent.member.server.archive.archiver_progress import (
    ArchiverProgress,
    has_archiver,
    with_log,
)
from pgregent.member.server.archive.old_timelines import OldTimelineArchiver
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.archive.stopped_server import LastRun
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries.archive import Status

PASS_EVERY = 1.0
BUSY_PASS_EVERY = 0.05
"""Seconds between passes: normally, and on a new primary whose archiver is making progress."""

UNKNOWN = Problem(
    kind=ARCHIVE_FAILING,
    text="could not query the upstream's archive status, so a failover to this member could "
    "leave a gap in the archive: allow this member's agent to connect to the upstream "
    "(pg_hba.conf, password)",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """What a pass leaves to its caller, which has a session on the server."""

    to_save: ArchiveState | None
    """None if the saved state stays."""
    keep_from: int
    """The first segment that the slot must keep; 0 if no slot is needed."""
    switches_segment: bool


class Passes:
    """The passes for one postmaster. They record what they learn in `last_run`."""

    def __init__(
        self,
        files: FileRunner,
        last_run: LastRun,
        wake_archiver: Callable[[], None],
        awaits_former_archiver: Callable[[], bool],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._files = files
        self._last_run = last_run
        self._wake_archiver = wake_archiver
        self._awaits_former_archiver = awaits_former_archiver
        self._clock = clock
        self._progress = ArchiverProgress()
        self._archiver_problem: Problem | None = None
        self._watermark = standby_slot.Watermark()
        self._inherited: OldTimelineArchiver | None = None
        self._unknown: Problem | None = None

    @property
    def problems(self) -> tuple[Problem, ...]:
        inherited = () if self._inherited is None else self._inherited.problems
        return tuple(filter(None, (self._archiver_problem, *inherited, self._unknown)))

    @property
    def pause(self) -> float:
        """Seconds until the next pass."""
        is_busy = self._inherited is not None and self._inherited.is_busy
        is_soon = is_busy and self._progress.is_recent(self._clock())
        return BUSY_PASS_EVERY if is_soon else PASS_EVERY

    async def run(
        self, config: ServerConfig, status: Status, upstream: Upstream | None, restored_segment: str
    ) -> Outcome:
        """Run one pass. `restored_segment` is the last one that the agent has fetched from the
        archive, if any. Raises Refused, Unavailable, OSError."""
        self._last_run.status = status
        await self._watch_archiver(config, status)
        stored = await asyncio.to_thread(saved_state.read, config.state_dir)
        notes = stored.of_cluster(status.system_id)
        keep_from = 0
        if status.timeline and status.mode != "off":
            notes, keep_from = await self._run_as_primary(config, status, notes)
        elif status.mode != "on":
            notes = replace(notes, watermark=0, guessed=False)
        elif config.nostream and (upstream is None or upstream.host):
            # Restored WAL is archived already. In an election, more may come from a member.
            watermark = notes.watermark or status.lsn // status.segment_size
            if restored_segment:
                watermark = segment_number(restored_segment, status.segment_size) + 1
            notes = replace(notes, watermark=watermark, guessed=False)
        else:
            notes = await self._watermark.update(config, status, upstream, notes)
            keep_from = notes.watermark
        self._unknown = UNKNOWN if notes.guessed and self._watermark.query_failed else None
        return Outcome(
            to_save=notes if notes != stored and (notes.watermark or stored.watermark) else None,
            keep_from=keep_from,
            switches_segment=await self._is_switch_due(config),
        )

    async def close(self) -> None:
        """Close the session on the upstream."""
        await self._watermark.close()

    async def _run_as_primary(
        self, config: ServerConfig, status: Status, notes: ArchiveState
    ) -> tuple[ArchiveState, int]:
        """Return the new state, and the first segment that the slot must keep."""
        await self._watermark.close()
        if self._inherited is None or self._inherited.timeline != status.timeline:
            # Without the slot, only a .ready mark keeps a checkpoint from removing a segment.
            if status.slot_lsn and self._awaits_former_archiver():
                return notes, notes.watermark
            self._inherited = OldTimelineArchiver(status.timeline, self._files, self._wake_archiver)
            self._last_run.inherited = self._inherited
        notes = await self._inherited.run_pass(config, status, notes)
        # A primary keeps .ready segments anyway. The slot shows standbys the unmarked ones.
        return notes, notes.watermark if self._inherited.has_pending_segments else 0

    @property
    def _needs_success(self) -> bool:
        return self._inherited is not None and self._inherited.needs_success

    async def _watch_archiver(self, instance: Instance, status: Status) -> None:
        has_work = self._needs_success or (
            has_archiver(status) and await _has_ready_files(instance)
        )
        self._progress.note(status, self._clock(), has_work=has_work)
        problem = self._progress.problem
        self._archiver_problem = problem and await asyncio.to_thread(with_log, problem, instance)
        if self._progress.take_wake():
            self._wake_archiver()

    async def _is_switch_due(self, dirs: Directories) -> bool:
        """True if an idle server has to switch segments, to show that the archive works."""
        is_idle = self._needs_success and not await _has_ready_files(dirs)
        return is_idle and self._progress.take_switch(self._clock())


async def _has_ready_files(dirs: Directories) -> bool:
    return await asyncio.to_thread(archive_status.has_ready_files, dirs)
