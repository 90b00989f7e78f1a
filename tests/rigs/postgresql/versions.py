"""Provides the scenario's PostgreSQL versions. The released ones are from conda-forge, whose builds
have amcheck."""

from pathlib import Path

from tests.rigs import conda
from tests.rigs.cluster import servers
from tests.rigs.postgresql import prerelease

RELEASES = {15: "15.18", 16: "16.14", 18: "18.6", **servers.FROM_CONDA}
"""Fixed minor releases, each of which can be upgraded to the newer ones. A distribution's release
may be too recent for that: a dump of 15.20 does not load into 16.14 or 18.6."""
LAST_FOR_PGBACKREST = 15
"""Debian 12's pgBackRest supports no newer version."""


def bin_dir_of(major: int) -> Path:
    """Return the bin directory of this major version, which the first call installs."""
    if major == prerelease.MAJOR:
        return prerelease.bin_dir()
    return conda.bin_dir((f"postgresql={RELEASES[major]}",))
