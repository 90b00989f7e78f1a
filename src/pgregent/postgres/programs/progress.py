"""Detects progress of a start, promotion, checkpoint or shutdown. Each can take long on a large
database, so the agent's timeouts count from the last progress."""

import asyncio
import contextlib
import re
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

from pgregent.postgres.system.postmaster import children_titled, with_descendants

POLL_EVERY = 1.0

_WORKERS = re.compile(rb"postgres: (\S+: )?(checkpointer|startup|walsender)")
"""The titles of the processes that do the work."""
CHECKPOINTER = re.compile(rb"postgres: (\S+: )?checkpointer")
STARTUP = re.compile(rb"postgres: (?:\S+: )?startup(?: (?:recovering|waiting for) (\w+))?")
_PROC = Path("/proc")
_SEGMENT_NAME = 24
_COPIED_BYTES = 64 << 20
"""Far more than a startup process logs while it waits for WAL."""


class Progress:
    """Watches a postmaster's children. With `of_start`, rereading a segment is not progress, but
    the work on a single record is: it may copy or drop a database."""

    def __init__(
        self,
        postmaster: int | None,
        *,
        of_start: bool = False,
        titles: re.Pattern[bytes] = _WORKERS,
    ) -> None:
        self._postmaster = postmaster
        self._of_start = of_start
        self._titles = titles
        self._last_sample: object = None
        self._sampled_at = self._moved_at = time.monotonic()

    async def idle_for(self) -> float:
        """Return the seconds since the last progress."""
        if self._postmaster is not None and time.monotonic() - self._sampled_at >= POLL_EVERY:
            self._sampled_at = time.monotonic()
            mark = await asyncio.to_thread(self._sample, self._postmaster)
            if mark != self._last_sample:
                self._last_sample = mark
                self._moved_at = time.monotonic()
        return time.monotonic() - self._moved_at

    def _sample(self, postmaster: int) -> object:
        marks: list[object] = []
        for pid, title in children_titled(postmaster, b"postgres: ").items():
            with contextlib.suppress(OSError):
                startup = STARTUP.match(title) if self._of_start else None
                if startup is not None and startup[1]:
                    # Only the segment's number: recovery tries each timeline's name in turn.
                    marks.append(startup[1][8:] if len(startup[1]) == _SEGMENT_NAME else None)
                    # Restoring a segment is no work on a record. It is synced under the title
                    # "waiting for", and the process's counters include those of restore_command.
                    marks.append(_disk_waits(pid) if b" recovering " in startup[0] else [])
                    marks.append(_transferred(f"{pid}/task/{pid}/io")[1] // _COPIED_BYTES)
                elif self._titles.match(title):
                    marks.append(activity_counters(pid))
        return marks


def activity_counters(pid: int) -> object:
    """Return counters that grow while a process reads, writes, or wakes within a long sync, but not
    while it sleeps, polls, is stopped, or waits for a hanging disk. Raises OSError."""
    return _disk_waits(pid), _transferred(f"{pid}/io")


def family_counters(pid: int) -> object:
    """Return the `activity_counters` of a process and of all its descendants."""
    found: list[object] = []
    for member in with_descendants(pid):
        with contextlib.suppress(OSError):
            found.append(activity_counters(member))
    return found


def _disk_waits(pid: int) -> list[str]:
    status = (_PROC / f"{pid}/status").read_text(errors="replace").splitlines()
    at_disk = any(line.startswith("State:\tD") for line in status)
    return [line for line in status if at_disk and "ctxt_switches" in line]


def _transferred(io_file: str) -> tuple[int, int]:
    """Return the bytes that a process or thread has read and written."""
    try:
        words = (_PROC / io_file).read_text().split()
    except PermissionError:
        return 0, 0  # In a container, root may not see this of other users' processes.
    return int(words[1]), int(words[3])


async def wait_while_progressing[T](
    work: Awaitable[T],
    postmaster: int | None,
    timeout: float,
    on_recovery: Callable[[], None] | None = None,
    titles: re.Pattern[bytes] = _WORKERS,
) -> T:
    """Return the result of `work`. Raise TimeoutError after `timeout` seconds without progress of
    the processes with these `titles`. Their progress triggers `on_recovery`."""
    task = asyncio.ensure_future(work)
    progress = Progress(postmaster, titles=titles)
    try:
        while not (await asyncio.wait({task}, timeout=min(POLL_EVERY, timeout)))[0]:
            if (idle := await progress.idle_for()) >= timeout:
                raise TimeoutError
            if on_recovery is not None and idle < POLL_EVERY / 2:
                on_recovery()
        return task.result()
    finally:
        task.cancel()
