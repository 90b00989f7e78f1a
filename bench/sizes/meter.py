"""Measures the time and the CPU time of a piece of work, in all processes that take part."""

import resource
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import astuple, dataclass
from statistics import median

from bench.cpu_time import cpu_seconds, ended_children_cpu_seconds
from tests.rigs.cluster.processes import descendants

_REPEATED_BELOW_MS = 3000
"""A longer round is exact enough by itself."""


@dataclass(frozen=True, slots=True)
class Cost:
    """Milliseconds, and the size of the answer."""

    wall_ms: float
    cpu_ms: float
    answer_bytes: float


class Meter:
    """Counts the commands that this process has run, and the processes `roots` with all their
    descendants."""

    def __init__(self, *roots: int) -> None:
        self._roots = roots

    def measure(self, work: Callable[[], int], *, rounds: int = 1, calls: int = 1) -> Cost:
        """Return the median over the rounds of the mean cost of one call. `work` returns the size
        of its answer."""
        costs = [astuple(first := self._round(work, calls))]
        if first.wall_ms * calls < _REPEATED_BELOW_MS:
            costs += (astuple(self._round(work, calls)) for _ in range(rounds - 1))
        return Cost(*(round(median(values), 3) for values in zip(*costs, strict=True)))

    def _round(self, work: Callable[[], int], calls: int) -> Cost:
        used = self._cpu_seconds()
        began = time.monotonic()
        answer_bytes = max(work() for _ in range(calls))
        passed = time.monotonic() - began
        used = self._cpu_seconds() - used
        return Cost(passed * 1000 / calls, used * 1000 / calls, answer_bytes)

    def _cpu_seconds(self) -> float:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        seconds = commands.ru_utime + commands.ru_stime
        for pid in descendants(*self._roots):
            with suppress(OSError):  # The process has just ended.
                seconds += cpu_seconds(pid) + ended_children_cpu_seconds(pid)
        return seconds
