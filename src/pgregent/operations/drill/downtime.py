"""Measures write downtime from a history of inserts."""

import statistics
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise

from pgregent.operations.drill.history import Attempt, acknowledged


@dataclass(frozen=True, slots=True, kw_only=True)
class Downtime:
    """The longest gap between acknowledgements, and the time from the fault to the end of that gap,
    in seconds."""

    gap: float
    resumed_after: float


def measure_downtime(history: Iterable[Attempt], path: str, fault: float, until: float) -> Downtime:
    """Measure the downtime on one path around a fault. Raises ValueError unless there are
    acknowledgements both before and after the fault."""
    ends = [a.end for a in acknowledged(history) if a.path == path]
    gaps = [(b - a, b) for a, b in pairwise(ends) if b > fault and a < until]
    if not gaps:
        raise ValueError(f"no acknowledgements on both sides of the fault ({len(ends)} in all)")
    gap, end = max(gaps)
    return Downtime(gap=gap, resumed_after=end - fault)


def percentile(values: Sequence[float], percent: float) -> float:
    """Return the nearest-rank percentile: always a measured value, never an interpolated one."""
    ordered = sorted(values)
    rank = -(-len(ordered) * percent // 100)
    return ordered[max(0, int(rank) - 1)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Figures:
    """Summary statistics of several measurements."""

    median: float
    p95: float
    worst: float


def figures(values: Sequence[float]) -> Figures:
    """Summarise one or more values."""
    return Figures(median=statistics.median(values), p95=percentile(values, 95), worst=max(values))
