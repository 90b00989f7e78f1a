"""Provides a version of PostgreSQL that only Debian's unstable or experimental suite has so far.

`python -m tests.rigs.postgresql.prerelease` prints the bin directory. It also has a pgBackRest that
knows this version.
"""

from functools import cache
from pathlib import Path

from tests.rigs import unstable

MAJOR = 19


@cache
def bin_dir() -> Path:
    """The test needs "prerelease"."""
    server = (f"postgresql-{MAJOR}", f"postgresql-client-{MAJOR}", f"libpq5={MAJOR}*")
    return unstable.unpacked(
        f"postgresql-{MAJOR}",
        packages=(*server, "pgbackrest"),
        bin_dir=f"usr/lib/postgresql/{MAJOR}/bin",
        further=("usr/bin/pgbackrest",),
    )


if __name__ == "__main__":
    print(bin_dir())
