"""min_wal_size and max_wal_size: PostgreSQL starts only if each is at least two WAL segments."""

import re
from collections.abc import Mapping, Sequence

INITDB_DEFAULT = 16 << 20
BUILT_IN_MB = {"min_wal_size": 80, "max_wal_size": 1024}
"""PostgreSQL's defaults, whatever the size of a segment."""
_OPTION = re.compile(r"--wal-[a-z]*=(\d+)")
"""initdb's --wal-segsize, which may be abbreviated."""


def initdb_size(options: Sequence[str]) -> int:
    """Return the segment size of a cluster that initdb creates with these options."""
    given = [int(found[1]) for found in map(_OPTION.fullmatch, options) if found]
    return given[-1] << 20 if given else INITDB_DEFAULT


def for_small_segments(megabytes: int | None) -> dict[str, str]:
    """Return parameters for a new cluster. initdb sets max_wal_size to 64 segments, so smaller
    segments would otherwise cause more checkpoints."""
    if megabytes is None or megabytes << 20 >= INITDB_DEFAULT:
        return {}
    return {name: f"{default}MB" for name, default in BUILT_IN_MB.items()}


def defaults(size: int) -> dict[str, str]:
    """Return replacements for PostgreSQL's defaults that are too small for this segment size."""
    least = 2 * size >> 20
    return {name: f"{least}MB" for name, default in BUILT_IN_MB.items() if default < least}


def size_problem(megabytes: Mapping[str, str], size: int) -> str:
    """Return why PostgreSQL would not start with these values; empty if it would."""
    least = 2 * size >> 20
    return "; ".join(
        f"{name} is {value}MB, and must be at least twice wal_segment_size: set {least}MB or more"
        for name, value in megabytes.items()
        if value.isdigit() and int(value) < least
    )
