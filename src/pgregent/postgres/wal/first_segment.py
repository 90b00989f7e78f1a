"""Completes a timeline's first segment from its parent, if a standby received only part of it."""

import os
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.wal_names import segment_name
from pgregent.postgres.wal.layout import CHUNK, PAGE, page_header
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import forks

_SECTOR = 512


def complete_first_segments(data_dir: Path, end: int = 0) -> None:
    """Complete each timeline's first segment, up to the fork, from the newest ancestor's file of
    that segment.

    A walreceiver starts a new timeline in a new file, at the start of the segment that contains the
    fork, and recovery prefers that file to the parent's. If the walreceiver stops before the fork,
    the new file hides the parent's WAL, which may contain acknowledged commits. `end` is the known
    end of this server's WAL: timelines that fork before it are complete. Call this only while no
    walreceiver runs. Raises Refused.
    """
    ancestors: dict[int, tuple[Path, int]] = {}  # By segment: the newest file, and its fork.
    size = segment_size(data_dir)
    for child, entry in forks(data_dir).items():
        number = entry.switch_lsn // size
        parent = data_dir / "pg_wal" / segment_name(entry.timeline, number, size)
        # A timeline of which this server only has the history has no segment file.
        if parent.exists():
            ancestors[number] = parent, entry.switch_lsn
        new = parent.with_name(segment_name(child, number, size))
        if entry.switch_lsn < end or number not in ancestors or not new.exists():
            continue
        with file_errors(f"could not complete {new}"):
            _fill(new, *ancestors[number], size)


def _fill(new: Path, old: Path, fork: int, size: int) -> None:
    """Copy what `new` lacks before the fork from `old`."""
    changed = False
    before = fork % size
    with open(new, "r+b") as target, open(old, "rb") as parent:
        page = (fork - 1) // PAGE * PAGE
        if page_header(parent, page % size).address != page:
            return  # `old` was never written up to the fork.
        parent.seek(0)
        for start in range(0, before, CHUNK):
            length = min(CHUNK, before - start)
            ours = target.read(length)
            theirs = parent.read(length)
            completed = ours if ours == theirs else _merge_sectors(ours, theirs)
            if completed != ours:
                target.seek(start)
                target.write(completed)
                changed = True
        if changed:
            target.flush()
            os.fsync(target.fileno())


def _merge_sectors(partial: bytes, complete: bytes) -> bytes:
    """Return `partial` with its missing or truncated sectors taken from `complete`.

    A new segment file starts as zeros, and after a power failure any sector may be missing. A
    sector that differs from `complete` before its trailing zeros was fully written, and is kept.
    """
    sectors: list[bytes] = []
    for at in range(0, len(complete), _SECTOR):
        ours = partial[at : at + _SECTOR]
        theirs = complete[at : at + _SECTOR]
        written = ours.rstrip(b"\0")
        sectors.append(theirs if theirs.startswith(written) else ours)
    return b"".join(sectors)
