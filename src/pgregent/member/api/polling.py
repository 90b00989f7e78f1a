"""Lets a request follow an operation in the core's state."""

import asyncio
from collections.abc import AsyncIterator, Callable

_POLL_S = 0.05
STATUS_POLL_S = 0.1
"""The interval for a request that makes a status each time, which takes about 5 ms."""


async def polls(seconds: float, every: float = _POLL_S) -> AsyncIterator[None]:
    """Yield at short intervals for `seconds`. The first time is delayed too, so that the core has
    handled an event that was just posted."""
    loop = asyncio.get_running_loop()
    until = loop.time() + seconds
    while loop.time() < until:
        await asyncio.sleep(every)
        yield


async def wait_until(done: Callable[[], bool], seconds: float) -> bool:
    """Poll until `done()` is true; False after `seconds`."""
    async for _ in polls(seconds):
        if done():
            return True
    return False
