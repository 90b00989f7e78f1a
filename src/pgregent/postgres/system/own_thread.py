"""Keeps long work off the agent's event loop, and out of that loop's thread pool.

The agent sends its heartbeats from the loop, and observes PostgreSQL through the pool. Work that
waited there for a busy disk, or computed there for a second, would cause a failover.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from pathlib import Path
from typing import Any

from pgregent.common.utilities.threads import start_thread
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.system.postmaster import postmaster_of

program_niceness = ContextVar[int | None]("program_niceness", default=None)
"""The nice value of the programs that the current task runs. None: that of the agent."""


async def in_own_loop[T](data_dir: Path, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Run `work` on a new event loop in a new thread, so that it may block.

    It must not use the agent's state, nor its connections, locks or tasks. A cancellation is passed
    on, and returns once `work` has cleaned up. The programs that it runs get the priority of the
    server in `data_dir`, if that is running.
    """

    async def main() -> T:
        program_niceness.set(_server_niceness(data_dir))
        return await work()

    loop = asyncio.new_event_loop()
    created = list[asyncio.Task[T]]()

    def run() -> None:
        created.append(loop.create_task(main()))
        _run_and_close(loop, created[0])

    def cancel() -> None:
        created[0].cancel()

    try:
        ended = start_thread(run, "long-work")
    except Refused:
        loop.close()
        raise
    cancelled: asyncio.CancelledError | None = None
    while not ended.done():
        try:
            await asyncio.wait({ended})
        except asyncio.CancelledError as error:
            cancelled = error
            with contextlib.suppress(RuntimeError):  # The loop has just been closed.
                loop.call_soon_threadsafe(cancel)
    ended.result()
    result = created[0].result()
    if cancelled is not None:
        raise cancelled
    return result


def _run_and_close(loop: asyncio.AbstractEventLoop, task: asyncio.Task[Any]) -> None:
    """Like asyncio.run, but without waiting for abandoned threads, which may hang in a mount."""
    with contextlib.closing(loop):
        loop.run_until_complete(asyncio.wait({task}))
        if abandoned := asyncio.all_tasks(loop):
            for other in abandoned:
                other.cancel()
            loop.run_until_complete(asyncio.wait(abandoned))
        loop.run_until_complete(loop.shutdown_asyncgens())


def _server_niceness(data_dir: Path) -> int | None:
    """Return the server's niceness, which its programs get too. Under a CPU limit the server is
    nicer than the agent, and a program with the agent's priority would take most of that limit.
    Programs get no lower priority than the server either: pg_dump holds locks there, and the time
    of the rehearsed pg_upgrade is the estimate of the downtime."""
    with contextlib.suppress(OSError, Unavailable):
        if (postmaster := postmaster_of(data_dir)) is not None:
            return os.getpriority(os.PRIO_PROCESS, postmaster)
    return None
