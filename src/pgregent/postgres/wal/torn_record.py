"""Erases the start of a record that continues in a segment which a standby lacks.

Recovery that has read such a start asks its primary only for the next segment. A new primary's
timeline may fork before that segment. The standby would then receive WAL with a gap, never replay
what follows, and still acknowledge commits. Once the start is erased, recovery asks for the entire
segment in which the record began.

Only a start erases it. A running server may have it in memory, and would never ask for it again: if
the rest of the record then arrived, its WAL would have a hole.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.postgres.wal import layout
from pgregent.postgres.wal.layout import PAGE, record_end
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import forks, newest_segments


def exists(data_dir: Path, known_lsn: int) -> bool:
    """True if the WAL ends with an incomplete record that continues in another segment. `known_lsn`
    is a position that this server certainly has. Call this only while no walreceiver runs. Raises
    Refused."""
    with file_errors(f"could not read the end of WAL in {data_dir / 'pg_wal'}"):
        return _find(data_dir, known_lsn, segment_size(data_dir)) is not None


def erase(data_dir: Path, known_lsn: int) -> bool:
    """Like `exists`, but for a stopped server, and zero the record's start."""
    size = segment_size(data_dir)
    with file_errors(f"could not erase an incomplete record in {data_dir / 'pg_wal'}"):
        if (found := _find(data_dir, known_lsn, size)) is None:
            return False
        path, offset = found
        with open(path, "r+b") as segment:
            segment.seek(offset)
            segment.write(bytes(size - offset))
            segment.flush()
            os.fsync(segment.fileno())
    return True


def _find(data_dir: Path, known_lsn: int, size: int) -> tuple[Path, int] | None:
    """Return the segment in which the torn record begins, and the offset from which to erase."""
    segments = readable_segments(data_dir, known_lsn)
    number = _segment_with_record_start(segments, size) if segments else None
    if number is None:
        return None
    with open(segments[number], "rb") as segment:
        offset = _last_record(segment, size)
    return None if offset is None else (segments[number], offset)


def readable_segments(data_dir: Path, lsn: int) -> dict[int, Path]:
    """Return the segments that recovery can read without a gap, starting at the one with `lsn`."""
    files = newest_segments(data_dir)
    fork_of = forks(data_dir)
    found: dict[int, Path] = {}
    size = segment_size(data_dir)
    last = 0
    number = lsn // size
    while number in files:
        timeline, path = files[number]
        # A later timeline must have its own file for the segment that contains its fork.
        fork = fork_of.get(timeline) if found and timeline > last else None
        gap = fork is not None and fork.switch_lsn // size < number
        if timeline < last or gap or _header(path, 0).address != number * size:
            break
        found[number] = path
        last = timeline
        number += 1
    return found


def _segment_with_record_start(segments: Mapping[int, Path], size: int) -> int | None:
    """Return the segment with the start of a record that may continue in an incomplete segment."""
    last = max(segments)
    path = segments[last]
    start = last * size
    pages = size // PAGE
    # The last page usually decides, which spares a vote from reading up to 1 GB.
    has_last_page = _header(path, size - PAGE).address == start + size - PAGE
    if not has_last_page or _count_written_pages(path, start, pages) < pages:
        end = _continued_until(path, start, size)
        if end <= start + _count_written_pages(path, start, (end - start) // PAGE + 1) * PAGE:
            return None  # Any incomplete record begins in this segment.
        last -= 1
    while last in segments:
        if _continued_until(segments[last], last * size, size) <= (last + 1) * size:
            return last
        last -= 1
    return None


def _header(path: Path, offset: int) -> layout.PageHeader:
    with open(path, "rb") as segment:
        return layout.page_header(segment, offset)


def _count_written_pages(path: Path, start: int, limit: int) -> int:
    """Count the leading pages, up to `limit`, that were written in the segment at LSN `start`."""
    with open(path, "rb") as segment:
        for number in range(limit):
            if layout.page_header(segment, number * PAGE).address != start + number * PAGE:
                return number
    return limit


def _continued_until(path: Path, start: int, size: int) -> int:
    """Return the end of the record that continues into the segment at LSN `start`."""
    return record_end(start + layout.LONG_HEADER, _header(path, 0).continued, size)


def _last_record(segment: BinaryIO, size: int) -> int | None:
    """Return the offset of the record that continues in the next segment, or of the last page if
    the record begins before that page; None if there is no such record."""
    page = size - PAGE
    at = record_end(page + layout.SHORT_HEADER, layout.page_header(segment, page).continued, size)
    if at > size:
        return page
    while at < size and (length := layout.record_length(segment, at)) >= layout.RECORD_HEADER:
        if at + length > size:
            return at
        at = record_end(at, length, size)
    return None
