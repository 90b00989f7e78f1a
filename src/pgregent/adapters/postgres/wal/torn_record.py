"""Overwrites the beginning of a record that goes on in a segment which a standby lacks.

Recovery that has read such a beginning asks its primary for the next segment alone. A new primary's
timeline may fork before that segment. The standby would then get WAL with a gap, never replay what
follows, and still acknowledge commits. Without the beginning, recovery asks for the whole segment
in which the record began.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO

from pgregent.adapters.postgres.wal import layout
from pgregent.adapters.postgres.wal.layout import PAGE, record_end
from pgregent.adapters.postgres.wal.segments import file_errors, segment_size
from pgregent.adapters.postgres.wal.timelines import forks, newest_segments


def cut(data_dir: Path, known: int) -> bool:
    """Overwrite the unfinished record that the WAL ends with, if it goes on in another segment.
    Returns whether there was one. `known` is a position in the WAL that this server surely has.
    Call this only while no walreceiver runs. Raises Refused."""
    size = segment_size(data_dir)
    with file_errors(f"cannot cut the end of {data_dir / 'pg_wal'}"):
        segments = readable_segments(data_dir, known)
        number = _begun_in(segments, size) if segments else None
        if number is None:
            return False
        with open(segments[number], "r+b") as segment:
            offset = _last_record(segment, size)
            if offset is None:
                return False
            segment.seek(offset)
            segment.write(bytes(size - offset))
            segment.flush()
            os.fsync(segment.fileno())
    return True


def readable_segments(data_dir: Path, lsn: int) -> dict[int, Path]:
    """The segments, from the one with `lsn` on, that recovery can read one after the other."""
    files, fork_of = newest_segments(data_dir), forks(data_dir)
    found: dict[int, Path] = {}
    size = segment_size(data_dir)
    last, number = 0, lsn // size
    while number in files:
        timeline, path = files[number]
        # A later timeline begins in a file of its own for the segment that holds its fork.
        fork = fork_of.get(timeline) if found and timeline > last else None
        gap = fork is not None and fork.switch_lsn // size < number
        if timeline < last or gap or _header(path, 0).address != number * size:
            break
        found[number], last = path, timeline
        number += 1
    return found


def _begun_in(segments: Mapping[int, Path], size: int) -> int | None:
    """The segment in which the record begins that may go on in a segment which is not complete."""
    last = max(segments)
    path, start, pages = segments[last], last * size, size // PAGE
    # The last page usually decides, which spares a vote from reading up to 1 GB.
    has_last_page = _header(path, size - PAGE).address == start + size - PAGE
    if not has_last_page or _written(path, start, pages) < pages:
        end = _continued_until(path, start, size)
        if end <= start + _written(path, start, (end - start) // PAGE + 1) * PAGE:
            return None  # Whatever is not complete begins in this segment.
        last -= 1
    while last in segments:
        if _continued_until(segments[last], last * size, size) <= (last + 1) * size:
            return last
        last -= 1
    return None


def _header(path: Path, offset: int) -> layout.PageHeader:
    with open(path, "rb") as segment:
        return layout.page_header(segment, offset)


def _written(path: Path, start: int, most: int) -> int:
    """Count the leading pages, up to `most`, that were written in the segment at LSN `start`."""
    with open(path, "rb") as segment:
        for number in range(most):
            if layout.page_header(segment, number * PAGE).address != start + number * PAGE:
                return number
    return most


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
