"""Decides from regular samples whether a subscription's lag keeps growing. Uses no I/O."""

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import pairwise

from pgregent.member.server.subscriptions.catalog import TableCopy

PERIODS = 4
"""The lag has to grow in so many consecutive periods, which takes more than all but one of them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    at: float
    wal_end: int
    """The publisher's end of WAL."""
    reached_lsn: int
    """How far the subscription has got in that WAL."""
    copies: Mapping[int, TableCopy] = frozendict()

    @property
    def lag(self) -> int:
        return max(0, self.wal_end - self.reached_lsn)


@dataclass(frozen=True, slots=True, kw_only=True)
class Trend:
    samples: tuple[Sample, ...] = ()
    """Those of the last periods, and one before them; the oldest first."""
    is_growing: bool = False
    copied_tables: frozenset[int] = frozenset()
    """The tables whose initial copy has been seen."""

    @property
    def has_advanced(self) -> bool:
        """True if the subscription has got further during the samples."""
        return self.samples[-1].reached_lsn > self.samples[0].reached_lsn


def with_sample(trend: Trend, sample: Sample, period: float) -> Trend:
    """Return the trend after another sample. `period` is in seconds."""
    tables = trend.copied_tables.union(sample.copies)
    if not trend.samples or _has_copied_more(trend, sample):
        return Trend(samples=(sample,), copied_tables=tables)
    begin = sample.at - PERIODS * period
    older = [one for one in trend.samples if one.at <= begin]
    samples = (*older[-1:], *trend.samples[len(older) :], sample)
    if not _is_a_period_behind(samples, period):
        is_growing = False
    elif trend.is_growing:
        # A short recovery does not end the finding, or its alert would come and go.
        # Nor does a quiet publisher, while nothing is applied.
        is_growing = sample.lag > samples[0].lag or sample.reached_lsn == samples[0].reached_lsn
    else:
        is_growing = bool(older) and _has_grown_in_each_period(samples, period)
    return Trend(samples=samples, is_growing=is_growing, copied_tables=tables)


def _has_copied_more(trend: Trend, sample: Sample) -> bool:
    """True if an initial copy makes progress; the apply worker may have to wait for it. A copy that
    keeps failing has another process each time."""
    before = trend.samples[-1].copies
    return any(
        table not in trend.copied_tables
        or (table in before and before[table].pid == copy.pid and before[table] != copy)
        for table, copy in sample.copies.items()
    )


def _is_a_period_behind(samples: tuple[Sample, ...], period: float) -> bool:
    """True if the subscription still lacks WAL that is a period old. The small lag of a healthy
    one can grow by chance."""
    last = samples[-1]
    return any(one.wal_end > last.reached_lsn for one in samples if one.at <= last.at - period)


def _has_grown_in_each_period(samples: tuple[Sample, ...], period: float) -> bool:
    """Compare the lowest lag since the beginning of each period, and the present lag. So lag that
    is being worked off does not count, however high it has been."""
    beginnings = (samples[-1].at - number * period for number in range(PERIODS, -1, -1))
    lowest = [min(one.lag for one in samples if one.at >= at) for at in beginnings]
    still_grows = samples[-2].lag < samples[-1].lag
    return still_grows and all(earlier < later for earlier, later in pairwise(lowest))
