"""Overwrites the beginning of a record that goes on in a segment which a standby lacks.

Recovery that has read such a beginning asks its primary for the next segment alone. A new primary's
timeline may fork before that segment. The standby would then get WAL with a gap, never replay what
follows, and still acknowledge commits. Without the beginning, recovery asks for the whole segment
in which the record began.
"""

import os
import sys
from collections.abc import Mapping
from pathlib import Path

from pgregent.adapters.postgres.atomic_files import refusal
from pgregent.adapters.postgres.wal import timelines
from pgregent.adapters.postgres.wal.records import (
    LEAST_RECORD,
    LONG_HEADER,
    PAGE,
    SHORT_HEADER,
    behind,
)
from pgregent.adapters.postgres.wal.segments import segment_size
from pgregent.adapters.postgres.wal.timelines import newest_segments

_CONTINUES = 1
"""The flag of a page that begins within a record (XLP_FIRST_IS_CONTRECORD)."""


def cut(data_dir: Path, known: int) -> bool:
    """Overwrite the unfinished record that the WAL ends with, if it goes on in another segment.
    Returns whether there was one. `known` is a position in the WAL that this server surely has.
    Call this only while no walreceiver runs. Raises Refused."""
    path: Path | None = None
    size = segment_size(data_dir)
    try:
        segments = readable_segments(data_dir, known)
        number = _begun_in(segments, size) if segments else None
        if number is None:
            return False
        path = segments[number]
        with open(path, "r+b") as segment:
            segment.seek(size - PAGE)
            offset = _last_record(segment.read(PAGE))
            if offset is None:
                return False
            segment.seek(size - PAGE + offset)
            segment.write(bytes(PAGE - offset))
            segment.flush()
            os.fsync(segment.fileno())
    except OSError as error:
        raise refusal(error, f"cannot cut the end of {path or data_dir / 'pg_wal'}") from error
    return True


def readable_segments(data_dir: Path, lsn: int) -> dict[int, Path]:
    """The segments, from the one with `lsn` on, that recovery can read one after the other."""
    files, forks = newest_segments(data_dir), timelines.forks(data_dir)
    found: dict[int, Path] = {}
    size = segment_size(data_dir)
    last, number = 0, lsn // size
    while number in files:
        timeline, path = files[number]
        # A later timeline begins in a file of its own for the segment that holds its fork.
        fork = forks.get(timeline) if found and timeline > last else None
        gap = fork is not None and fork.switch_lsn // size < number
        if timeline < last or gap or not _written(path, number * size, 1):
            break
        found[number], last = path, timeline
        number += 1
    return found


def _begun_in(segments: Mapping[int, Path], size: int) -> int | None:
    """The segment in which the record begins that may go on in a segment which is not complete."""
    last = max(segments)
    start = last * size
    if not _is_complete(segments[last], start, size):
        continued_until = behind(start + LONG_HEADER, _continued(segments[last]), size)
        pages = _written(segments[last], start, (continued_until - start) // PAGE + 1)
        if continued_until <= start + pages * PAGE:
            return None  # Whatever is not complete begins in this segment.
        last -= 1
    while last in segments:
        start = last * size
        if behind(start + LONG_HEADER, _continued(segments[last]), size) <= start + size:
            return last
        last -= 1
    return None


def _is_complete(path: Path, address: int, size: int) -> bool:
    """Whether all pages of a segment were written. The last one mostly tells, and spares a vote
    from reading up to 1 GB."""
    with open(path, "rb") as segment:
        segment.seek(size - PAGE + 8)
        last = int.from_bytes(segment.read(8), sys.byteorder)
    return last == address + size - PAGE and _written(path, address, size // PAGE) == size // PAGE


def _written(path: Path, address: int, most: int) -> int:
    """How many of the first pages of a segment were written. A written page has its own address in
    its header; else there are zeros, or the address of older WAL."""
    with open(path, "rb") as segment:
        for number in range(most):
            segment.seek(number * PAGE + 8)
            if int.from_bytes(segment.read(8), sys.byteorder) != address + number * PAGE:
                return number
    return most


def _continued(path: Path) -> int:
    """How many bytes of a record that began earlier are in the segment and behind it."""
    with open(path, "rb") as segment:
        return _rest(segment.read(SHORT_HEADER))


def _rest(header: bytes) -> int:
    continues = int.from_bytes(header[2:4], sys.byteorder) & _CONTINUES
    return int.from_bytes(header[16:20], sys.byteorder) if continues else 0


def _last_record(page: bytes) -> int | None:
    """Where in the last page of a segment the record begins that goes on in the next one; 0 if it
    began before that page, None if there is no such record."""
    rest = _rest(page)
    at = SHORT_HEADER + rest + -rest % 8
    if at > PAGE:
        return 0
    while at < PAGE:
        length = int.from_bytes(page[at : at + 4], sys.byteorder)
        if length < LEAST_RECORD:
            return None
        if at + length > PAGE:
            return at
        at += length + -length % 8
    return None
