"""Lets a backup test give way to work that brings data back, which may need its room."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from pgregent.core.errors import Refused

_CLEAN_UP_S = 120.0
"""How long other work waits for a test to remove its copy, which may hang in a lost mount."""
_GIVES_WAY = "the backup test gives way to a clone, a repair or a restore on this member"


class RunningTest:
    """The backup test of one member."""

    def __init__(self) -> None:
        self._test: asyncio.Task[Any] | None = None
        self._exclusions = 0

    async def run[T](self, test: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Return the result of `test`. Raises Refused if it has to give way."""
        if self._exclusions:
            raise Refused(_GIVES_WAY, "cancelled")
        self._test = asyncio.create_task(test())
        try:
            return await self._test
        except asyncio.CancelledError:
            caller = asyncio.current_task()
            if caller is not None and caller.cancelling():
                raise
            raise Refused(_GIVES_WAY, "cancelled") from None

    @asynccontextmanager
    async def excluded(self) -> AsyncGenerator[None]:
        """End a running test, and refuse new ones until the block ends."""
        self._exclusions += 1
        try:
            if self._test is not None:
                # A second cancellation would interrupt the clean-up after the first.
                if not self._test.cancelling():
                    self._test.cancel()
                await asyncio.wait({self._test}, timeout=_CLEAN_UP_S)
            yield
        finally:
            self._exclusions -= 1
