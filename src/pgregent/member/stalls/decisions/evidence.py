"""Combines the agents' records, so that a stall counts once, however many agents have seen it."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from pgregent.member.stalls.decisions.record import FROZEN, NO_COUNTS, Stall, Summary

TOLERANCE = 1.0
"""Seconds by which two agents' reports of one stall may differ, in its time or its length."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """Like a `Summary`, but of all agents. `longest` begins with the longest stall."""

    at: float
    since: float
    watched: Mapping[str, float]
    counts: Mapping[str, tuple[int, ...]]
    longest: tuple[Stall, ...]


def combine(summaries: Mapping[str, Summary], left_out: Collection[str] = ()) -> Evidence | None:
    """Combine the summaries, which are given by their agents' names; None if there is none. The
    members in `left_out` count neither as observers nor as observed."""
    used = {name: one for name, one in summaries.items() if name not in left_out}
    if not used:
        return None
    records = used.values()
    members = sorted({name for one in records for name in one.watched if name not in left_out})
    reports = [
        (observer, stall)
        for observer, one in used.items()
        for stall in one.longest
        if stall.member not in left_out
    ]
    return Evidence(
        at=max(one.at for one in records),
        since=min(one.since for one in records),
        watched={name: max(one.watched.get(name, 0.0) for one in records) for name in members},
        counts={
            name: _combined_counts([one.counts.get(name, NO_COUNTS) for one in records])
            for name in members
        },
        longest=_distinct(reports),
    )


def _combined_counts(views: Sequence[Sequence[int]]) -> tuple[int, ...]:
    """Merge the agents' counts, which may have one stall in neighbouring buckets. For each length,
    take the highest number of stalls of at least that length."""
    at_least = [max(sum(view[first:]) for view in views) for first in range(len(NO_COUNTS))]
    return tuple(these - longer for these, longer in pairwise((*at_least, 0)))


def _distinct(reports: Iterable[tuple[str, Stall]]) -> tuple[Stall, ...]:
    groups: list[dict[str, Stall]] = []
    for observer, stall in sorted(reports, key=lambda report: -report[1].seconds):
        for group in groups:
            if observer not in group and any(_is_same(stall, one) for one in group.values()):
                group[observer] = stall
                break
        else:
            groups.append({observer: stall})
    return tuple(_agreed(list(group.values())) for group in groups)


def _is_same(one: Stall, other: Stall) -> bool:
    """Whether two reports are of one stall. The two sides of a partition name different members."""
    overlaps = max(one.at, other.at) - min(one.end, other.end) < TOLERANCE
    is_alike = abs(one.seconds - other.seconds) < TOLERANCE
    return overlaps and (one.member == other.member or is_alike)


def _agreed(reports: Sequence[Stall]) -> Stall:
    """Merge the reports of a stall. The first is the longest, and gives the length. A member that
    knows that it was frozen is the cause; otherwise it is the one that most agents name."""
    votes = Counter(one.member for one in reports)
    best = max(reports, key=lambda one: (one.kind == FROZEN, votes[one.member]))
    return replace(reports[0], member=best.member, kind=best.kind)
