"""One agent's record of stalls. Times are seconds since the epoch, and lengths are seconds.

`StallRecord` is stored in a file, and `Summary` is JSON that other releases read (see
`core.codec`). So new fields need defaults, and the buckets never change.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from pgregent.core.timing import GONE_AFTER

DAY = 86400.0
KEPT_DAYS = 60
"""Everything in the record is forgotten after so many days."""
SHORTEST = 0.4
"""Shorter silences are the jitter of heartbeats, and cannot reach even the lowest timeout."""
BUCKETS = (0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 60.0)
"""The upper bounds of the lengths that are counted together. One more bucket has the longer
ones."""
NO_COUNTS = (0,) * (len(BUCKETS) + 1)
LONGEST_KEPT = 3
"""How many of a member's longest stalls a day keeps, and a summary adds to the recent ones."""
MAX_ENTRIES = 32
"""The limit for absences, and for boots."""
BOOT_PRECISION = 5.0
"""The computed time of one boot varies, because the wall clock is adjusted."""

SILENT = "silent"
"""The agent heard nothing from another member."""
FROZEN = "frozen"
"""The agent itself did not run."""
ISOLATED = "isolated"
"""The agent ran, but heard nobody."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stall:
    """A silence of `member` that began `at`, and ended without a restart of its agent."""

    member: str
    at: float
    seconds: float
    kind: str

    @property
    def end(self) -> float:
        return self.at + self.seconds


@dataclass(frozen=True, slots=True, kw_only=True)
class Absence:
    """A silence of the primary of `term` that has ended, however long it was. `has_resumed` is
    false if a new agent ended it."""

    member: str
    term: int
    at: float
    seconds: float
    has_resumed: bool

    @property
    def end(self) -> float:
        return self.at + self.seconds


@dataclass(frozen=True, slots=True, kw_only=True)
class Day:
    """What was seen on one day of UTC, from the time `at`. `watched` has the seconds for which
    each member was observed, and `counts` its stalls in each bucket."""

    at: float
    watched: Mapping[str, float] = frozendict()
    counts: Mapping[str, tuple[int, ...]] = frozendict()
    longest: tuple[Stall, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class StallRecord:
    """`boots` has the times at which this agent's host was started."""

    days: tuple[Day, ...] = ()
    absences: tuple[Absence, ...] = ()
    boots: tuple[float, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Summary:
    """The record at the time `at`, with its days added up. The first of them began at `since`.
    `longest` has each member's longest stalls of all days, and also those of the last day."""

    at: float
    since: float
    watched: Mapping[str, float]
    counts: Mapping[str, tuple[int, ...]]
    longest: tuple[Stall, ...]
    absences: tuple[Absence, ...]
    boots: tuple[float, ...]


def is_plausible(record: StallRecord) -> bool:
    """Whether a record from a file has only numbers with which the other functions can work."""
    counts = [one for day in record.days for one in day.counts.values()]
    silences = [*record.absences, *(stall for day in record.days for stall in day.longest)]
    numbers = [
        *record.boots,
        *(number for day in record.days for number in (day.at, *day.watched.values())),
        *(number for one in silences for number in (one.at, one.seconds)),
        *(number for one in counts for number in one),
    ]
    has_all_buckets = all(len(one) == len(NO_COUNTS) for one in counts)
    return has_all_buckets and all(0 <= number < 1e12 for number in numbers)


def counted(counts: Sequence[int], seconds: float) -> tuple[int, ...]:
    """Return the counts with one more stall of this length."""
    bucket = bisect_left(BUCKETS, seconds)
    return tuple(count + (index == bucket) for index, count in enumerate(counts))


def with_stall(record: StallRecord, stall: Stall) -> StallRecord:
    day = _day_at(record, stall.at)
    counts = counted(day.counts.get(stall.member, NO_COUNTS), stall.seconds)
    longest = _longest_of_each_member((*day.longest, stall))
    changed = replace(day, counts={**day.counts, stall.member: counts}, longest=longest)
    return _with_day(record, changed)


def with_watched(record: StallRecord, watched: Mapping[str, float], now: float) -> StallRecord:
    """Add the seconds for which members were observed until `now`."""
    if not watched:
        return record
    day = _day_at(record, now - max(watched.values()))
    return _with_day(record, replace(day, watched=_added([day.watched, watched])))


def with_absence(record: StallRecord, absence: Absence) -> StallRecord:
    """Keep one absence for each term: the last one, since only that can have ended the term. But a
    short silence does not displace the longer one that it closely follows."""
    for earlier in record.absences:
        is_close = earlier.term == absence.term and absence.at - earlier.end < GONE_AFTER
        if is_close and earlier.seconds > absence.seconds:
            return record
    others = (one for one in record.absences if one.term != absence.term)
    return replace(record, absences=(*others, absence)[-MAX_ENTRIES:])


def with_boot(record: StallRecord, at: float) -> StallRecord:
    if any(abs(at - known) < BOOT_PRECISION for known in record.boots):
        return record
    return replace(record, boots=(*record.boots, round(at, 1))[-MAX_ENTRIES:])


def aged(record: StallRecord, now: float) -> StallRecord:
    """Drop what is too old, and what a wrong clock has dated equally far into the future."""

    def is_kept(at: float) -> bool:
        return abs(now - at) < KEPT_DAYS * DAY

    return StallRecord(
        days=tuple(day for day in record.days if is_kept(day.at)),
        absences=tuple(one for one in record.absences if is_kept(one.end)),
        boots=tuple(filter(is_kept, record.boots)),
    )


def summarize(record: StallRecord, now: float) -> Summary:
    counts: dict[str, tuple[int, ...]] = {}
    for day in record.days:
        for member, more in day.counts.items():
            pairs = zip(counts.get(member, NO_COUNTS), more, strict=True)
            counts[member] = tuple(map(sum, pairs))
    stalls = [stall for day in record.days for stall in day.longest]
    recent = (stall for stall in stalls if now - stall.end < DAY)
    return Summary(
        at=round(now, 1),
        since=round(min((day.at for day in record.days), default=now), 1),
        watched=_added(day.watched for day in record.days),
        counts=counts,
        longest=tuple(dict.fromkeys((*_longest_of_each_member(stalls), *recent))),
        absences=record.absences,
        boots=record.boots,
    )


def _added(parts: Iterable[Mapping[str, float]]) -> dict[str, float]:
    total: dict[str, float] = {}
    for part in parts:
        for member, seconds in part.items():
            total[member] = round(total.get(member, 0.0) + seconds, 3)
    return total


def _longest_of_each_member(stalls: Iterable[Stall]) -> tuple[Stall, ...]:
    seen = Counter[str]()
    kept: list[Stall] = []
    for stall in sorted(stalls, key=lambda one: -one.seconds):
        seen[stall.member] += 1
        if seen[stall.member] <= LONGEST_KEPT:
            kept.append(stall)
    return tuple(kept)


def _day_at(record: StallRecord, at: float) -> Day:
    return next((day for day in record.days if day.at // DAY == at // DAY), Day(at=at))


def _with_day(record: StallRecord, changed: Day) -> StallRecord:
    others = (day for day in record.days if day.at != changed.at)
    return replace(record, days=(*others, changed))
