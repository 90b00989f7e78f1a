"""Reads which file systems are mounted, and which should be."""

import os
import re
from pathlib import Path

MOUNTINFO = Path("/proc/self/mountinfo")
FSTAB = Path("/etc/fstab")


def mount_points() -> set[Path]:
    """Return all mount points, also the bind mounts that os.path.ismount misses. Raises OSError."""
    lines = os.fsdecode(MOUNTINFO.read_bytes()).splitlines()
    return {_unescaped(line.split(" ")[4]) for line in lines}


def mount_point_of(path: Path) -> Path:
    """Return the mount point of the file system that has `path`. Raises OSError."""
    real = Path(os.path.realpath(path))
    mounted = mount_points()
    return next((place for place in (real, *real.parents) if place in mounted), Path("/"))


def unmounted_above(path: Path, *also_expected: Path) -> Path | None:
    """Return a directory on the way to `path` where no disk is mounted, although fstab or
    `also_expected` names it. Raises OSError."""
    real = Path(os.path.realpath(path))
    unmounted = {*_listed(), *also_expected} - mount_points()
    # In a chroot, the root is no mount point.
    return next((place for place in (real, *real.parents)[:-1] if place in unmounted), None)


def _listed() -> list[Path]:
    try:
        lines = os.fsdecode(FSTAB.read_bytes()).splitlines()
    except OSError:
        return []
    entries = (line.split() for line in lines if not line.lstrip().startswith("#"))
    return [_unescaped(fields[1]) for fields in entries if len(fields) > 1]


def _unescaped(field: str) -> Path:
    return Path(re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), field))
