"""Limits how long an agent that is about to exit waits for the archive, and reports progress."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Sequence
from typing import Any

from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.datadir import archive_status

TOTAL_S = 1200.0
"""Seconds after which no further file is begun. The chart and the Compose files kill an agent after
30 minutes, and so does systemd when the host shuts down."""
FIRST_REPORT_S = 1.0
REPORT_EVERY_S = 10.0
POLL_S = 0.2


def describe(names: Sequence[str]) -> str:
    """Name these files of pg_wal. Segments are given as a range if there are many."""
    segments = sorted(filter(archive_status.is_segment, names))
    others = [name for name in names if not archive_status.is_segment(name)]
    if len(segments) > 2:
        segments = [f"{len(segments)} segments from {segments[0]} to {segments[-1]}"]
    return ", ".join([*segments, *others])


class ExitWait:
    """Covers first PostgreSQL's archiver and then the agent's own commands, so that an archive that
    hangs is waited for only once."""

    def __init__(self, report: Callable[[str], None], library_archives: bool) -> None:
        self.report = report
        self.library_archives = library_archives
        """True if there is no archive_command, so that only the server itself can archive."""
        self.has_stalled = False
        self._began: float | None = None

    @property
    def is_overdue(self) -> bool:
        """True once no further file may be begun."""
        return self._began is not None and time.monotonic() - self._began > TOTAL_S

    async def wait(
        self,
        work: asyncio.Future[Any],
        config: ServerConfig,
        on_poll: Callable[[], None] = lambda: None,
    ) -> None:
        """Wait until `work` is done, or no file has been archived for `stop_timeout` seconds.
        `on_poll` may block."""
        progress_at = time.monotonic()
        report_at = progress_at + FIRST_REPORT_S
        if self._began is None:
            self._began = progress_at
        waiting: list[str] = []
        while not (await asyncio.wait({work}, timeout=POLL_S))[0]:
            await asyncio.to_thread(on_poll)
            before = waiting
            now = time.monotonic()
            with contextlib.suppress(OSError):
                waiting = await asyncio.to_thread(archive_status.ready_files, config)
            if set(before) - set(waiting):
                progress_at = now
            if now - progress_at > config.limits.stop_timeout:
                self.has_stalled = True
                return
            if waiting and now >= report_at:
                report_at = now + REPORT_EVERY_S
                self.report(f"waiting for the archive before exiting: {describe(waiting)}")
