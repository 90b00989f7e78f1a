"""Lists pg_wal. Each observation of a standby does that, and a failover a dozen times. With 100 GB
of WAL a listing takes 5 ms, so that of a large directory is kept until its timestamps change.
"""

import os
import time
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.wal_names import SEGMENT_NAME

MANY_FILES = 500
TIMESTAMP_PRECISION = 1.1
"""Seconds within which two changes can give a directory the same timestamps."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Listing:
    segments: tuple[str, ...]
    others: tuple[str, ...]


_last: tuple[object, float, Listing | None] = (None, 0.0, None)
"""A large directory's identity and timestamps, when they were first seen, and its listing if every
later change has to alter them."""


def list_wal(data_dir: Path) -> Listing:
    """Return the names in pg_wal. Raises Refused."""
    global _last  # noqa: PLW0603 (replaced in one step, so threads need no lock)
    directory = data_dir / "pg_wal"
    last_version, since, kept = _last
    with file_errors(f"could not list {directory}"):
        found = directory.stat()
        version = found.st_dev, found.st_ino, found.st_mtime_ns, found.st_ctime_ns
        if version == last_version and kept is not None:
            return kept
        now = time.monotonic()
        names = os.listdir(directory)
    segments = tuple(filter(SEGMENT_NAME.fullmatch, names))
    listing = Listing(segments=segments, others=tuple(set(names).difference(segments)))
    if len(names) > MANY_FILES:
        since = since if version == last_version else now
        _last = version, since, listing if now - since > TIMESTAMP_PRECISION else None
    return listing
