"""Lets concurrent requests share one run of expensive work."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from typing import Any

Work = Callable[[], Coroutine[Any, Any, object]]


class Shared:
    """Does some work once for all who ask while it runs, or up to `fresh_s` seconds later."""

    def __init__(self, work: Work, fresh_s: float) -> None:
        self._work = work
        self._fresh_s = fresh_s
        self._task: asyncio.Task[object] | None = None
        self._stale_at = 0.0

    async def get(self) -> object:
        if self._task is None or (self._task.done() and time.monotonic() >= self._stale_at):
            self._task = asyncio.create_task(self._run())
        return await asyncio.shield(self._task)

    async def _run(self) -> object:
        try:
            return await self._work()
        finally:
            self._stale_at = time.monotonic() + self._fresh_s
