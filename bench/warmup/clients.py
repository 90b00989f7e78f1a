"""Clients that repeat a statement, and the time until they are fast again."""

import threading
import time
from bisect import bisect
from contextlib import suppress
from itertools import pairwise
from typing import Self

import psycopg

WRITE = "INSERT INTO pgbench_history (aid) VALUES (1)"
_WINDOW_S = 0.5
_LASTS_S = 2.0
_STEP_S = 0.1


def lookup(accounts: range) -> str:
    """Return a query for 30 random accounts."""
    chosen = f"{accounts.start} + (random() * {len(accounts)})::int FROM generate_series(1, 30)"
    return f"SELECT sum(abalance) FROM pgbench_accounts WHERE aid = ANY (ARRAY(SELECT {chosen}))"


class Clients:
    """`count` sessions, which pause for `pause` seconds after each statement."""

    def __init__(self, conninfo: str, statement: str, *, count: int, pause: float) -> None:
        self.ended_at: list[float] = []
        self._stop = threading.Event()
        arguments = (conninfo, statement, pause)
        self._threads = [threading.Thread(target=self._run, args=arguments) for _ in range(count)]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join(10)

    def _run(self, conninfo: str, statement: str, pause: float) -> None:
        while not self._stop.wait(0.025 * len(self._threads)):
            with suppress(psycopg.Error), psycopg.connect(conninfo, autocommit=True) as conn:
                while not self._stop.wait(pause):
                    conn.execute(statement)
                    self.ended_at.append(time.monotonic())

    def rate(self, start: float, seconds: float) -> float:
        return (bisect(self.ended_at, start + seconds) - bisect(self.ended_at, start)) / seconds

    def longest_pause(self, since: float) -> tuple[float, float]:
        """Return its start and its end."""
        times = self.ended_at[bisect(self.ended_at, since) - 1 :]
        return max(pairwise(times), key=lambda pause: pause[1] - pause[0])

    def seconds_until(self, rate: float, since: float) -> float | None:
        """Return the time to the end of the first half second at this rate, if that then lasted."""
        start = since
        while start + _LASTS_S < time.monotonic():
            if min(self.rate(start, _WINDOW_S), self.rate(start, _LASTS_S)) >= rate:
                return start + _WINDOW_S - since
            start += _STEP_S
        return None
