"""The archived WAL that leads from a backup along a timeline."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime

from pgregent.common.utilities.wal_names import (
    format_lsn,
    segment_name,
    segment_number,
    timeline_of,
)
from pgregent.core.errors import Refused
from pgregent.postgres.pgbackrest.decisions import usable
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.lineage import Lineage
from pgregent.postgres.pgbackrest.decisions.segments import Run, Segment, Segments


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
    has_damaged_pages: bool = False
    repository: int = 0
    """The number of pgBackRest's repository; 0 if there is only one."""

    @property
    def name(self) -> str:
        """What identifies the backup. Backups in two repositories can have the same label."""
        return f"{self.label} in repo{self.repository}" if self.repository else self.label


@dataclass(frozen=True, slots=True)
class Route:
    """The archived segments from a backup's start, which end at `end`. Only the last may be
    partial. `gap` is the missing segment after them, if the archive continues later."""

    segments: Segments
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
    names: ArchivedNames
    histories: Mapping[int, bytes]

    @property
    def segment_size(self) -> int:
        return self.sample.segment_size

    @property
    def newest_timeline(self) -> int:
        """The highest number in use, also by a placeholder."""
        partial = (timeline_of(name) for name in self.names.partial)
        return max([self.sample.timeline, *self.histories, *self.names.timelines, *partial])

    def flaw_of(self, backup: Backup, timeline: int) -> str:
        """Return what is wrong with a backup for a recovery along `timeline`, apart from missing
        files: those are looked for only in the backup that is chosen."""
        facts = usable.BackupFacts(
            system_id=str(backup.system_id),
            timeline=backup.timeline,
            end_lsn=backup.end_lsn,
            has_damaged_pages=backup.has_damaged_pages,
        )
        return usable.judge(facts, str(self.sample.system_id), self._lineage(timeline))

    def leads_to(self, backup: Backup, timeline: int) -> bool:
        """True if the backup ended in the history of `timeline`."""
        return self.flaw_of(backup, timeline) not in usable.UNRELATED

    def segments(self, timeline: int, first: int = 0) -> Segments:
        """Return the archived segments in the history of `timeline`, in order, from number `first`
        on. Where a timeline's first segment is missing, its parent's file has the WAL up to the
        fork."""
        size = self.segment_size
        lineage = self._lineage(timeline)
        whole = lineage.whole_segments(self.names)
        numbers = {segment_number(name, size) for name in self.names.partial} | set(lineage.forks)
        missing = (number for number in numbers if whole.find(number) is None)
        parts = (next(self._parts(lineage, number), None) for number in missing)
        return Segments([*whole.runs, *filter(None, parts)], size).between(first)

    def _parts(self, lineage: Lineage, number: int) -> Iterator[Run]:
        """Yield the archived files that have some of a segment's WAL, the longest first."""
        files = [(lineage.timeline_of(number), 0)]
        files += [(e.timeline, e.switch_lsn) for e in reversed(lineage.forks_in(number))]
        for timeline, fork in files:
            for suffix in ("", ".partial"):
                if segment_name(timeline, number, self.segment_size) + suffix in self.names:
                    numbers = range(number, number + 1)
                    yield Run(timeline=timeline, numbers=numbers, suffix=suffix, fork=fork)

    def route(self, backup: Backup, timeline: int) -> Route:
        size = self.segment_size
        first = backup.start_lsn // size
        archived = self.segments(timeline, first)
        # The archive need not have the segments that the backup contains.
        number = archived.first_missing(backup.end_lsn // size if backup.has_wal else first)
        runs = [run for run in archived.between(stop=number).runs if run.is_whole]
        end = max(number * size, backup.end_lsn if backup.has_wal else 0)
        segment: Segment | None = archived.find(number)
        if segment is not None and (until := segment.fork or (number + 1) * size) >= end:
            runs += archived.between(number, number + 1).runs
            end = until
        continues = bool(archived.between(number + 1))
        gap = self._lineage(timeline).name(number) if continues else ""
        return Route(Segments(runs, size), end, gap)

    def _lineage(self, timeline: int) -> Lineage:
        history = self.histories.get(timeline, b"")
        return Lineage(timeline=timeline, history=history, size=self.segment_size)
