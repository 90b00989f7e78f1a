"""The clock, limited waits, polling loops, and the thread for file operations."""

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Self

POLL_INTERVAL = 0.005
"""Seconds between the rounds of a loop that a failover waits for."""


def now() -> float:
    """Return CLOCK_BOOTTIME in seconds, which keeps running while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def aligned(seconds: float) -> float:
    """Adjust a pause of a second or more by up to half a second, so that it ends at a whole second
    of the clock. Such pauses then share one wake-up, which costs an idle process more than most of
    the work that follows."""
    at = time.monotonic()
    return seconds if seconds < 1.0 else round(at + seconds, 0) - at


async def wait_at_most(event: asyncio.Event, seconds: float | None) -> bool:
    """Wait until the event is set or so many seconds have passed. Return whether it is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
    return event.is_set()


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

    async def __call__[**P, T](self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._thread, partial(work, *args, **kwargs))
