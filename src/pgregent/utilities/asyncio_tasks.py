"""Background tasks, polling loops, and the thread for file operations."""

import asyncio
import math
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, ParamSpec, Self, TypeVar

POLL_INTERVAL = 0.005
"""Seconds between the rounds of a loop that a failover waits for."""

P = ParamSpec("P")
T = TypeVar("T")


def now() -> float:
    """Return CLOCK_BOOTTIME in seconds, which keeps running while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Job:
    """One kind of background work, of which at most one task runs."""

    def __init__(self) -> None:
        self._task: asyncio.Task[object] | None = None
        self.started_at = -math.inf

    @property
    def is_running(self) -> bool:
        return self._task is not None and not self._task.done()

    def start(
        self, work: Callable[P, Coroutine[Any, Any, object]], *args: P.args, **kwargs: P.kwargs
    ) -> None:
        """Start a task, unless one is running."""
        if not self.is_running:
            self._task = asyncio.create_task(work(*args, **kwargs))
            self.started_at = now()

    def is_due(self, interval: float) -> bool:
        """True if no task runs, and none has started within `interval` seconds."""
        return not self.is_running and now() - self.started_at >= interval

    def cancel(self) -> None:
        """Cancel the task. The next one is due at once."""
        if self._task is not None:
            self._task.cancel()
        self._task = None
        self.started_at = -math.inf


class Poll:
    """Paces an `async for` loop: one round at once, and then one after each pause of `interval`
    seconds, until a round ends more than `timeout` seconds after the start or the last `extend`."""

    def __init__(self, *, timeout: float, interval: float = POLL_INTERVAL) -> None:
        self._timeout = timeout
        self._interval = interval
        self._since = time.monotonic()
        self._has_begun = False

    def extend(self) -> None:
        """Count the timeout from now, because there was progress."""
        self._since = time.monotonic()

    @property
    def waited(self) -> float:
        """Seconds since the start or the last `extend`."""
        return time.monotonic() - self._since

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Self:
        if self._has_begun:
            if self.waited > self._timeout:
                raise StopAsyncIteration
            await asyncio.sleep(self._interval)
        self._has_begun = True
        return self


class FileRunner:
    """Runs blocking file operations in one thread, so that a cancelled effect cannot write after
    the effect that replaced it."""

    def __init__(self, name: str) -> None:
        self._thread = ThreadPoolExecutor(1, name)

    async def __call__(self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._thread, partial(work, *args, **kwargs))
