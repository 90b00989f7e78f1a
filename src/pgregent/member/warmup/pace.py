"""Runs background work in a thread, which the agent's loop can slow down and end."""

import asyncio
import threading
import time
from collections.abc import Callable

from pgregent.common.utilities.threads import start_thread

_STEER_EVERY_S = 0.1
_SHORTEST_REST_S = 0.02
_LONGEST_REST_S = 10.0


class Interrupted(Exception):
    """The work has given way to something more important."""


class Pace:
    """The thread calls `rest` after each small step. It works for `share` of the time, so it also
    slows down when the disk does. It reads at most `rate` bytes a second."""

    def __init__(self, *, share: float, rate: float = float("inf")) -> None:
        self.share = share
        self.rate = rate
        self.is_paused = False
        self.ended = threading.Event()
        self.cpu_seconds = 0.0
        self.active_at = time.monotonic()
        """When the thread last showed that it does not hang."""
        self._since = time.monotonic()
        self._read = 0

    def rest(self, read: int = 0) -> None:
        """Note that `read` bytes were read, and wait if that is due. Raises Interrupted."""
        self._read += read
        worked = time.monotonic() - self._since
        due = max(worked / self.share, self._read / self.rate) - worked
        if due >= _SHORTEST_REST_S or self.is_paused:
            self.ended.wait(min(due, _LONGEST_REST_S))
            while self.is_paused and not self.ended.wait(_STEER_EVERY_S):
                self.active_at = time.monotonic()
            self._since = time.monotonic()
            self._read = 0
        self.active_at = time.monotonic()
        if self.ended.is_set():
            raise Interrupted

    async def run[T](self, work: Callable[[], T], may_continue: Callable[[], bool]) -> T:
        """Return the result of `work`. `may_continue` runs on the loop, and may change the pace."""

        def measured() -> T:
            try:
                return work()
            finally:
                self.cpu_seconds += time.thread_time()

        self._since = time.monotonic()
        result = start_thread(measured, "warmup")
        try:
            while not result.done():
                if not may_continue():
                    self.ended.set()
                await asyncio.wait({result}, timeout=_STEER_EVERY_S)
        except BaseException:
            self.ended.set()
            result.cancel()
            raise
        return result.result()
