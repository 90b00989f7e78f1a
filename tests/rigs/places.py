"""Chooses the temporary directories in which tests and benchmarks keep their servers' data."""

import os
import tempfile
from pathlib import Path

_MEMORY = Path("/dev/shm")
DISK = Path("/var/tmp")
"""For tests of the page cache."""
_ROOM_BYTES = 6 << 30
scratch: Path | None = None
"""Under pytest, the parent of all such directories. It is emptied after each file of tests."""
KEPT = "kept-"
"""The prefix of the directories in `scratch` that stay until pytest ends."""


def memory() -> Path | None:
    """Return /dev/shm if it has plenty of room and allows running programs, or else None."""
    found = os.statvfs(_MEMORY) if _MEMORY.is_dir() else None
    if found is None or found.f_flag & os.ST_NOEXEC:
        return None
    return _MEMORY if found.f_bavail * found.f_frsize >= _ROOM_BYTES else None


def fast_parent() -> Path | None:
    """Return a parent, in memory if possible, for a directory whose disk no benchmark measures."""
    return scratch or memory()


def make_directory(prefix: str, parent: Path | None = None) -> Path:
    """Return a new temporary directory that an unprivileged user can reach. A benchmark gets it on
    disk."""
    path = Path(tempfile.mkdtemp(prefix=prefix, dir=parent or scratch))
    path.chmod(0o755)
    return path
