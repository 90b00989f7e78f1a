"""The WAL that leads to a timeline."""

from bisect import bisect_right

from pgregent.common.utilities.timeline_history import HistoryEntry, parse_history, real_forks
from pgregent.common.utilities.wal_names import segment_name
from pgregent.core.errors import Refused
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.segments import Run, Segments


class Lineage:
    """A timeline with its ancestors, from its `history` file. `size` is that of a segment."""

    def __init__(self, *, timeline: int, history: bytes, size: int) -> None:
        self.timeline = timeline
        self.size = size
        self._entries = parse_history(history)
        self._timelines = [*(entry.timeline for entry in self._entries), timeline]
        self.forks = [entry.switch_lsn // size for entry in self._entries]
        """The number of the segment in which each ancestor ends."""

    def contains(self, timeline: int, lsn: int) -> bool:
        """True if the WAL of `timeline` up to `lsn` is in this history."""
        forks = (entry.switch_lsn for entry in self._entries if entry.timeline == timeline)
        return timeline == self.timeline or any(lsn <= fork for fork in forks)

    def timelines_from(self, first: int) -> list[int]:
        return [timeline for timeline in self._timelines if timeline >= first]

    def agrees(self, timeline: int, history: bytes) -> bool:
        """True if `history`, a file for one of these timelines, has the forks of this history."""
        own = [entry for entry in self._entries if entry.timeline < timeline]
        try:
            return real_forks(parse_history(history)) == real_forks(own)
        except Refused:
            return False

    def timeline_of(self, number: int) -> int:
        """Return a segment's timeline; at a fork the later one, which has the WAL of both."""
        return self._timelines[bisect_right(self.forks, number)]

    def name(self, number: int) -> str:
        return segment_name(self.timeline_of(number), number, self.size)

    def forks_in(self, number: int) -> list[HistoryEntry]:
        first = bisect_right(self.forks, number - 1)
        last = bisect_right(self.forks, number)
        return [entry for entry in self._entries[first:last] if entry.switch_lsn % self.size]

    def whole_segments(self, names: ArchivedNames) -> Segments:
        """Return the segments of this history that are archived under their own name."""
        limits = zip(self._timelines, [0, *self.forks], [*self.forks, None], strict=True)
        archived = names.timelines
        runs = (
            Run(timeline=timeline, numbers=numbers).between(first, stop)
            for timeline, first, stop in limits
            if timeline in archived
            for numbers in names.ranges(timeline, self.size)
        )
        return Segments(runs, self.size)
