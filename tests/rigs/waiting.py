"""Waits for real servers and processes. Tests always use `until`, or `eventually` in a coroutine.

The time limit only ends a test that has failed. It says nothing about the product's speed, so a
test changes it only for work that can take longer.
"""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable

Errors = type[Exception] | tuple[type[Exception], ...]

LIMIT_S = 90.0


class _Wait:
    def __init__(self, what: str, timeout: float, every: float | None) -> None:
        self._what, self._timeout, self._every = what, timeout, every
        self._began = time.monotonic()

    def pause(self, asked: float, last: object) -> float:
        """Return the seconds until the next check. Raises AssertionError after the time limit.

        The pauses grow with the wait and with the cost of a check, because polling takes CPU time
        from the servers."""
        now = time.monotonic()
        if now - self._began > self._timeout:
            raise AssertionError(f"not within {self._timeout:g} s: {self._what} (last: {last!r})")
        return self._every or min(max(0.01, (now - self._began) / 10, 2 * (now - asked)), 0.3)


def until[T](
    what: str,
    condition: Callable[[], T | None],
    *,
    timeout: float = LIMIT_S,
    every: float | None = None,
    ignoring: Errors = (),
) -> T:
    """Poll `condition` until its result is true, and return that. An exception in `ignoring` counts
    as false. After `timeout` seconds, raise an AssertionError that names `what`."""
    wait = _Wait(what, timeout, every)
    while True:
        asked = time.monotonic()
        try:
            if result := condition():
                return result
        except ignoring as error:
            result = error
        time.sleep(wait.pause(asked, result))


async def eventually[T](
    what: str,
    condition: Callable[[], Awaitable[T | None] | T | None],
    *,
    timeout: float = LIMIT_S,
    every: float | None = None,
    ignoring: Errors = (),
) -> T:
    """Wait as `until` does, in a coroutine. The condition may be a coroutine function."""
    wait = _Wait(what, timeout, every)
    while True:
        asked = time.monotonic()
        try:
            result = condition()
            if result := await result if inspect.isawaitable(result) else result:
                return result
        except ignoring as error:
            result = error
        await asyncio.sleep(wait.pause(asked, result))
