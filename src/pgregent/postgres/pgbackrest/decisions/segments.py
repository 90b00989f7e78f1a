"""Sequences of archived segments, which are kept as ranges because they may have millions."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from typing import overload

from pgregent.common.utilities.wal_names import segment_name


@dataclass(frozen=True, slots=True, kw_only=True)
class Segment:
    """An archived file. If `fork` is set, its WAL from that LSN on belongs to another history."""

    number: int
    name: str
    fork: int = 0

    @property
    def is_whole(self) -> bool:
        return not self.fork and not self.name.endswith(".partial")


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """Consecutive segments of one timeline. An incomplete one has a run of its own."""

    timeline: int
    numbers: range
    suffix: str = ""
    fork: int = 0

    @property
    def is_whole(self) -> bool:
        return not self.fork and not self.suffix

    def between(self, first: int, stop: int | None) -> Run:
        end = self.numbers.stop if stop is None else min(stop, self.numbers.stop)
        return replace(self, numbers=range(max(first, self.numbers.start), end))


class Segments(Sequence[Segment]):
    """The segments of runs that do not overlap, in the order of their numbers."""

    def __init__(self, runs: Iterable[Run], size: int) -> None:
        self.runs = sorted((run for run in runs if run.numbers), key=lambda run: run.numbers.start)
        self._size = size
        self._offsets = [0, *accumulate(len(run.numbers) for run in self.runs)]

    def between(self, first: int = 0, stop: int | None = None) -> Segments:
        """Return those whose number is at least `first`, and below `stop`."""
        return Segments((run.between(first, stop) for run in self.runs), self._size)

    def find(self, number: int) -> Segment | None:
        at = bisect_left(self.runs, number, key=lambda run: run.numbers[-1])
        if at < len(self.runs) and number in self.runs[at].numbers:
            return self._segment(self.runs[at], number)
        return None

    def first_missing(self, number: int) -> int:
        """Return the first number from `number` on that has no whole segment."""
        for run in self.runs:
            if run.is_whole and number in run.numbers:
                number = run.numbers.stop
        return number

    def without(self, others: Segments) -> Segments:
        """Return those that are not among `others`."""
        runs = self.runs
        for other in others.runs:
            left: list[Run] = []
            for run in runs:
                if replace(other, numbers=run.numbers) == run:
                    before = run.between(0, other.numbers.start)
                    after = run.between(other.numbers.stop, None)
                    left += [part for part in (before, after) if part.numbers]
                else:
                    left.append(run)
            runs = left
        return Segments(runs, self._size)

    def __len__(self) -> int:
        return self._offsets[-1]

    def __iter__(self) -> Iterator[Segment]:
        return (self._segment(run, number) for run in self.runs for number in run.numbers)

    @overload
    def __getitem__(self, index: int) -> Segment: ...

    @overload
    def __getitem__(self, index: slice) -> Segments: ...

    def __getitem__(self, index: int | slice) -> Segment | Segments:
        """Return one segment, or a slice, which must have no step."""
        indexes = range(len(self))
        if isinstance(index, slice):
            if not (chosen := indexes[index]):
                return Segments((), self._size)
            return self.between(self[chosen[0]].number, self[chosen[-1]].number + 1)
        index = indexes[index]
        at = bisect_right(self._offsets, index) - 1
        return self._segment(self.runs[at], self.runs[at].numbers[index - self._offsets[at]])

    def _segment(self, run: Run, number: int) -> Segment:
        name = segment_name(run.timeline, number, self._size) + run.suffix
        return Segment(number=number, name=name, fork=run.fork)
