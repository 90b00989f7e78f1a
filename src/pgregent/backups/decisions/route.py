"""The archived WAL that leads from a backup along a timeline."""

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from pgregent.core.errors import Refused
from pgregent.utilities.timeline_history import (
    HistoryEntry,
    fork_point,
    parse_history,
)
from pgregent.utilities.wal_names import SEGMENT_NAME, format_lsn, segment_name, segment_number


@dataclass(frozen=True, slots=True, kw_only=True)
class Backup:
    """A base backup, which ends on `timeline`."""

    label: str
    system_id: int
    major: int
    segment_size: int
    timeline: int
    start_lsn: int
    end_lsn: int
    time: datetime
    """A moment while the backup was taken, near its end, rounded down to a second."""
    size: int
    has_wal: bool = False
    """True if it contains the WAL from its start to its end."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Segment:
    """An archived file. If `fork` is set, its WAL from that LSN on belongs to another history."""

    number: int
    name: str
    fork: int = 0

    @property
    def is_whole(self) -> bool:
        return not self.fork and not self.name.endswith(".partial")


@dataclass(frozen=True, slots=True)
class Route:
    """The archived segments from a backup's start, which end at `end`. Only the last may be
    partial. `gap` is the missing segment after them, if the archive continues later."""

    segments: Sequence[Segment]
    end: int
    gap: str

    def refuse_gap(self) -> None:
        if self.gap:
            raise Refused(
                f"the archive has a gap: it lacks {self.gap}, and no usable backup ends after it; "
                f"put that file back, or restore up to the gap with --lsn {format_lsn(self.end)}"
            )


@dataclass(frozen=True, slots=True)
class ArchiveListing:
    """The archive of the cluster to which `sample` belongs, as it was when it was listed."""

    sample: Backup
    names: frozenset[str]
    histories: Mapping[int, bytes]

    @property
    def segment_size(self) -> int:
        return self.sample.segment_size

    @property
    def newest_timeline(self) -> int:
        """The highest number in use, also by a placeholder."""
        used = (int(name[:8], 16) for name in self.names if SEGMENT_NAME.match(name))
        return max(self.sample.timeline, *self.histories, max(used, default=0))

    def leads_to(self, backup: Backup, timeline: int) -> bool:
        """True if the backup ended in the history of `timeline`."""
        fork = fork_point(self.histories.get(timeline, b""), backup.timeline)
        return backup.timeline == timeline or (fork is not None and backup.end_lsn <= fork)

    def segments(self, timeline: int, first: int = 0) -> list[Segment]:
        """Return the archived segments in the history of `timeline`, in order, from number `first`
        on. Where a timeline's first segment is missing, its parent's file has the WAL up to the
        fork."""
        size = self.segment_size
        lineage = self._lineage(timeline)
        numbers = {segment_number(name, size) for name in self.names if SEGMENT_NAME.match(name)}
        found: list[Segment] = []
        for number in sorted(number for number in numbers if number >= first):
            candidates = [(lineage.name(number), 0)] + [
                (segment_name(entry.timeline, number, size), entry.switch_lsn)
                for entry in reversed(lineage.forks_in(number))
            ]
            files = (
                Segment(number=number, name=n + end, fork=f)
                for n, f in candidates
                for end in ("", ".partial")
            )
            found += [file for file in files if file.name in self.names][:1]
        return found

    def route(self, backup: Backup, timeline: int) -> Route:
        size = self.segment_size
        route = list[Segment]()
        number = backup.start_lsn // size
        archived = {segment.number: segment for segment in self.segments(timeline, number)}
        while True:
            segment = archived.get(number)
            if segment is not None and segment.is_whole:
                route.append(segment)
            elif not backup.has_wal or number >= backup.end_lsn // size:
                break
            number += 1
        end = max(number * size, backup.end_lsn if backup.has_wal else 0)
        if segment is not None and (until := segment.fork or (number + 1) * size) >= end:
            route = [*route, segment]
            end = until
        continues = max(archived, default=0) > number
        return Route(route, end, self._lineage(timeline).name(number) if continues else "")

    def _lineage(self, timeline: int) -> "_Lineage":
        entries = parse_history(self.histories.get(timeline, b""))
        return _Lineage(timeline=timeline, entries=entries, size=self.segment_size)


class _Lineage:
    """`timelines.segment_in_history` for many segments."""

    def __init__(self, *, timeline: int, entries: Sequence[HistoryEntry], size: int) -> None:
        self._entries = entries
        self._size = size
        self._timelines = [*(entry.timeline for entry in entries), timeline]
        self._forks = [entry.switch_lsn // size for entry in entries]

    def name(self, number: int) -> str:
        return segment_name(self._timelines[bisect_right(self._forks, number)], number, self._size)

    def forks_in(self, number: int) -> list[HistoryEntry]:
        first = bisect_right(self._forks, number - 1)
        last = bisect_right(self._forks, number)
        return [entry for entry in self._entries[first:last] if entry.switch_lsn % self._size]
