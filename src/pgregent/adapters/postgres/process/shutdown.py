"""A fast shutdown that takes as long as PostgreSQL needs to write its buffers."""

import asyncio
import contextlib
import logging
import os
import re
import signal
import time
from pathlib import Path

from pgregent.adapters.postgres.postmaster import children_titled
from pgregent.adapters.postgres.process import archiver
from pgregent.adapters.postgres.process.guard_client import Guard
from pgregent.adapters.postgres.process.progress import wait_while_progressing
from pgregent.adapters.postgres.server_config import ServerConfig

ARCHIVER_POLL = 0.2
"""Seconds between attempts to stop the archiver during a fast shutdown."""
WALSENDER_TIMEOUT = 1.0
"""Seconds that a fast shutdown waits for logical consumers. They resume on the next primary."""
NO_LIMIT = 86400.0
"""The longest timeout that a guard accepts, in seconds."""
_LOGGER = re.compile(rb"postgres: (\S+: )?logger *\0")

log = logging.getLogger("pgregent")


async def stop_fast(
    guard: Guard, config: ServerConfig, postmaster: int | None, consumers: frozenset[int]
) -> None:
    """Do a fast shutdown without waiting long for archive_command or the logical walsenders. Kill
    the server only if it makes no progress, or at `stop_limit`. Raises Unavailable."""
    try:
        stopping = _stop(guard, config, postmaster, consumers)
        await wait_while_progressing(stopping, postmaster, config.stop_timeout)
    except TimeoutError:
        log.error("shutdown made no progress for %g s; killing PostgreSQL", config.stop_timeout)
        await guard.kill()


def have_children_ended(postmaster: int) -> bool:
    """True if at most the logger is left."""
    try:
        children = Path(f"/proc/{postmaster}/task/{postmaster}/children").read_text().split()
        titles = (Path(f"/proc/{pid}/cmdline").read_bytes() for pid in children)
        return all(not title or _LOGGER.match(title) for title in titles)
    except OSError:
        return False


async def _stop(
    guard: Guard, config: ServerConfig, postmaster: int | None, consumers: frozenset[int]
) -> None:
    until = time.monotonic() + WALSENDER_TIMEOUT
    stopping = asyncio.ensure_future(guard.stop("fast", config.stop_limit or NO_LIMIT))
    try:
        while not (await asyncio.wait({stopping}, timeout=ARCHIVER_POLL))[0]:
            if postmaster is not None:
                await asyncio.to_thread(archiver.stop, config, postmaster)
                if time.monotonic() > until:
                    _terminate(consumers, postmaster)
        stopping.result()
    finally:
        stopping.cancel()


def _terminate(pids: frozenset[int], postmaster: int) -> None:
    """Send SIGTERM to those of `pids` that are still the postmaster's children."""
    if pids:
        with contextlib.suppress(OSError):
            for pid in pids.intersection(children_titled(postmaster, b"postgres: ")):
                os.kill(pid, signal.SIGTERM)
