"""A fast shutdown that takes as long as PostgreSQL needs to write its buffers."""

import asyncio
import contextlib
import logging
import math
import os
import re
import signal
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from pgregent.member.server.process import archiver
from pgregent.member.server.process.guard_client import Guard
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import SlotSettings
from pgregent.postgres.instance import Directories
from pgregent.postgres.programs.progress import wait_while_progressing
from pgregent.postgres.system.postmaster import children_titled
from pgregent.postgres.wal.control_file import is_shut_down

ARCHIVER_POLL = 0.2
"""Seconds between attempts to stop the archiver during a fast shutdown."""
USUAL_COMMAND_S = 1.0
"""Seconds within which most archive commands end."""
WALSENDER_TIMEOUT = 1.0
"""Seconds that a fast shutdown waits for logical consumers. They resume on the next primary."""
NO_LIMIT = 86400.0
"""The longest timeout that a guard accepts, in seconds."""
_LAST_TO_EXIT = re.compile(rb"postgres: (\S+: )?((sys)?logger|checkpointer|io worker \d+) *\0")
"""These have no work left after the shutdown checkpoint, which the checkpointer's title would name.
Since PostgreSQL 18, all of them outlive the walsenders and the archiver."""
_ARCHIVER = re.compile(rb"postgres: (\S+: )?archiver")

log = logging.getLogger("pgregent")


class ArchiverWait(Protocol):
    """Limits the wait for the archiver; archive.exit_wait.ExitWait documents it."""

    library_archives: bool

    @property
    def is_overdue(self) -> bool: ...

    async def wait(
        self, work: asyncio.Future[Any], config: ServerConfig, on_poll: Callable[[], None]
    ) -> None: ...


class FastShutdown:
    """One fast shutdown. It does not wait long for the logical walsenders. The archiver finishes
    its file, because a command that is terminated may leave a truncated one in the archive. Only
    after `stop_timeout` does that command count as hanging."""

    def __init__(
        self,
        config: ServerConfig,
        postmaster: int | None,
        consumers: frozenset[int],
        exit_wait: ArchiverWait | None,
    ) -> None:
        self._config = config
        self._postmaster = postmaster
        self._consumers = consumers
        self._exit_wait = exit_wait
        self._began = time.monotonic()
        self._archiver_alone_since = math.inf

    @property
    def is_only_archiving(self) -> bool:
        """True once all else has ended before an agent's exit, and the archiver has taken longer
        than is usual."""
        is_late = time.monotonic() - self._archiver_alone_since > USUAL_COMMAND_S
        return is_late and self._exit_wait is not None

    async def run(self, guard: Guard) -> None:
        """Kill the server only if it makes no progress, or at `stop_limit`. Raises Unavailable."""
        config = self._config
        postmaster = self._postmaster
        stopping = asyncio.ensure_future(guard.stop("fast", config.limits.stop_limit or NO_LIMIT))
        try:
            if postmaster is not None:
                limit_archiver = partial(_limit_archiver, config, postmaster, self._exit_wait)
                waiting = self._wait_for_all_but_archiver(stopping, postmaster, limit_archiver)
                await wait_while_progressing(waiting, postmaster, config.limits.stop_timeout)
                if self._exit_wait is not None:
                    await self._exit_wait.wait(stopping, config, limit_archiver)
                else:
                    await asyncio.wait({stopping}, timeout=config.limits.stop_timeout)
            waiting = self._wait_for_exit(stopping)
            await wait_while_progressing(waiting, postmaster, config.limits.stop_timeout)
        except TimeoutError:
            log.error(
                "shutdown made no progress for %g s; killing PostgreSQL", config.limits.stop_timeout
            )
            stopping.cancel()
            await guard.kill()
        finally:
            stopping.cancel()

    async def _wait_for_all_but_archiver(
        self, stopping: asyncio.Future[Any], postmaster: int, limit_archiver: Callable[[], None]
    ) -> None:
        while not (await asyncio.wait({stopping}, timeout=ARCHIVER_POLL))[0]:
            is_alone = await asyncio.to_thread(is_archiver_alone, self._config, postmaster)
            await asyncio.to_thread(limit_archiver)
            self._end_consumers(postmaster)
            if is_alone:
                self._archiver_alone_since = time.monotonic()
                return

    async def _wait_for_exit(self, stopping: asyncio.Future[Any]) -> None:
        """Wait for the exit, after the archiver has had its time."""
        while not (await asyncio.wait({stopping}, timeout=ARCHIVER_POLL))[0]:
            if self._postmaster is not None:
                await asyncio.to_thread(archiver.stop, self._config, self._postmaster)
                await asyncio.to_thread(archiver.kill_command, self._config, self._postmaster)
        stopping.result()

    def _end_consumers(self, postmaster: int) -> None:
        if time.monotonic() - self._began > WALSENDER_TIMEOUT:
            _terminate(self._consumers, postmaster)


def _limit_archiver(dirs: Directories, postmaster: int, exit_wait: ArchiverWait | None) -> None:
    """Let the archiver finish its file, but begin another only if the agent exits and could not
    archive it. Blocks."""
    if exit_wait is None or not exit_wait.library_archives or exit_wait.is_overdue:
        archiver.stop(dirs, postmaster)


def may_hand_over(settings: SlotSettings, postmaster: int) -> bool:
    """True if no child but the archiver has work left. Without slots, the successor cannot wait for
    the archiver, so that must have ended too. Call this only after the shutdown checkpoint."""
    titles = _working_children(postmaster)
    if titles and not settings.use_slots:
        return False
    return titles is not None and all(map(_ARCHIVER.match, titles))


def is_archiver_alone(dirs: Directories, postmaster: int) -> bool:
    """True if the server has shut down, and waits only for its archiver. Blocks."""
    titles = _working_children(postmaster)
    is_alone = bool(titles) and all(map(_ARCHIVER.match, titles))
    # The disk comes last, since it may hang under a running server.
    return is_alone and is_shut_down(dirs.data_dir, or_in_recovery=True)


def _working_children(postmaster: int) -> list[bytes] | None:
    """Return the titles of the postmaster's children that have work left; None if unknown.

    A child that only rejects a connection gets no title. While clients and standbys keep trying to
    connect, there is always such a child."""
    try:
        children = Path(f"/proc/{postmaster}/task/{postmaster}/children").read_text().split()
        titles = [_title(pid) for pid in children]
    except OSError:
        return None
    return [t for t in titles if t.startswith(b"postgres: ") and not _LAST_TO_EXIT.match(t)]


def _title(pid: str) -> bytes:
    """Return a process's title; empty if it has ended. Raises OSError."""
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except FileNotFoundError, ProcessLookupError:
        return b""


def _terminate(pids: frozenset[int], postmaster: int) -> None:
    """Send SIGTERM to those of `pids` that are still the postmaster's children."""
    if pids:
        with contextlib.suppress(OSError):
            for pid in pids.intersection(children_titled(postmaster, b"postgres: ")):
                os.kill(pid, signal.SIGTERM)
