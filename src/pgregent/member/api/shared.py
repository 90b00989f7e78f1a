"""Lets concurrent requests share one run of expensive work."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from typing import Any


class Shared[T]:
    """Does some work once for all who ask while it runs, or up to `fresh_s` seconds later."""

    def __init__(self, work: Callable[[], Coroutine[Any, Any, T]], fresh_s: float) -> None:
        self._work = work
        self.fresh_s = fresh_s
        self._task: asyncio.Task[T] | None = None
        self._stale_at = 0.0

    async def get(self) -> T:
        if self._task is None or (self._task.done() and time.monotonic() >= self._stale_at):
            self._task = asyncio.create_task(self._run())
        return await asyncio.shield(self._task)

    def expire(self) -> None:
        """Let the next request start the work again."""
        self._stale_at = 0.0

    async def _run(self) -> T:
        try:
            return await self._work()
        finally:
            self._stale_at = time.monotonic() + self.fresh_s
