"""Completes a timeline's first segment from its parent, if a standby received only part of it."""

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import BinaryIO

from pgregent.adapters.postgres.atomic_files import refusal
from pgregent.adapters.postgres.wal.segments import segment_name, segment_size
from pgregent.adapters.postgres.wal.timelines import HistoryEntry, forks

_SECTOR, _PAGE = 512, 8192
_CHUNK = 1 << 20


def fill_holes(data_dir: Path, end: int = 0) -> tuple[str, ...]:
    """Complete the first segment file of each timeline, up to the fork, from the newest ancestor's
    file of that segment. Returns the names of the files that were completed.

    A walreceiver begins a new timeline at the start of the segment that holds the fork, in a new
    file, and recovery prefers that file to the parent's. If the walreceiver ends before it comes to
    the fork, the new file hides what the parent's holds, which may be acknowledged commits. `end`
    is where this server's log is known to end: timelines that fork before it are complete. Call
    this only while no walreceiver runs. Raises Refused.
    """
    filled: list[str] = []
    ancestors: list[HistoryEntry] = []
    size = segment_size(data_dir)
    for child, entry in forks(data_dir).items():
        ancestors.append(entry)
        new = _first_segment(data_dir, child, entry, size)
        old = _newest_parent(data_dir, ancestors, size)
        if entry.switch_lsn < end or old is None or not new.exists():
            continue
        try:
            if _fill(
                new, _first_segment(data_dir, old.timeline, entry, size), old.switch_lsn, size
            ):
                filled.append(new.name)
        except OSError as error:
            raise refusal(error, f"cannot complete {new}") from error
    return tuple(filled)


def _first_segment(data_dir: Path, timeline: int, fork: HistoryEntry, size: int) -> Path:
    """The file of `timeline` for the segment that holds `fork`."""
    return data_dir / "pg_wal" / segment_name(timeline, fork.switch_lsn // size, size)


def _newest_parent(
    data_dir: Path, ancestors: Sequence[HistoryEntry], size: int
) -> HistoryEntry | None:
    """The newest ancestor that has a file of the segment that holds the last fork, and was left in
    that segment. A timeline that this server only heard of has no file here."""
    fork = ancestors[-1]
    for entry in reversed(ancestors):
        same = entry.switch_lsn // size == fork.switch_lsn // size
        if same and _first_segment(data_dir, entry.timeline, fork, size).exists():
            return entry
    return None


def _fill(new: Path, old: Path, fork: int, size: int) -> bool:
    """Copy what `new` lacks before the fork from `old`; returns whether anything was missing."""
    changed, before = False, fork % size
    with open(new, "r+b") as to, open(old, "rb") as of:
        if not _reaches(of, fork, size):
            return False
        for start in range(0, before, _CHUNK):
            length = min(_CHUNK, before - start)
            have, whole = to.read(length), of.read(length)
            completed = have if have == whole else _completed(have, whole)
            if completed != have:
                to.seek(start)
                to.write(completed)
                changed = True
        if changed:
            to.flush()
            os.fsync(to.fileno())
    return changed


def _reaches(segment: BinaryIO, lsn: int, size: int) -> bool:
    """Whether the page with the last byte before `lsn` was written. A written page has its own
    address in its header; else there are zeros, or the address of older WAL."""
    page = (lsn - 1) // _PAGE * _PAGE
    segment.seek(page % size + 8)
    address = int.from_bytes(segment.read(8), sys.byteorder)
    segment.seek(0)
    return address == page


def _completed(have: bytes, whole: bytes) -> bytes:
    """`have`, with those sectors from `whole` that `have` lacks wholly or from some byte on.

    A new segment file begins as zeros, and after a power cut any of its sectors may be missing. A
    sector that differs from the one in `whole` before its zeros is complete, and stays.
    """
    sectors: list[bytes] = []
    for at in range(0, len(whole), _SECTOR):
        ours, theirs = have[at : at + _SECTOR], whole[at : at + _SECTOR]
        written = ours.rstrip(b"\0")
        sectors.append(theirs if theirs.startswith(written) else ours)
    return b"".join(sectors)
