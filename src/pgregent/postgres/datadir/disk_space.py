"""Measures the free space on the disks of a data directory."""

import os
from pathlib import Path

from pgregent.common.ports.health import Disk


def disk_space(data_dir: Path) -> tuple[Disk, ...]:
    """Return each file system of the data, the WAL and the tablespaces. Blocks. Raises OSError."""
    directories = [data_dir.parent]
    if (data_dir / "PG_VERSION").exists():
        directories = [data_dir, data_dir / "pg_wal", *sorted((data_dir / "pg_tblspc").iterdir())]
    found: dict[int, Disk] = {}
    for directory in directories:
        space = os.statvfs(directory)
        free = space.f_bavail * space.f_frsize
        size = free + (space.f_blocks - space.f_bfree) * space.f_frsize  # As df: no reserve.
        found.setdefault(
            directory.stat().st_dev,
            Disk(directory=os.path.realpath(directory), size=size, free=free),
        )
    return tuple(found.values())
