"""Provides the etcd, HAProxy, PgBouncer and pgBackRest of Debian's unstable suite.

`python -m tests.rigs.newest` prints their directory.
"""

import re
import subprocess
from functools import cache
from pathlib import Path
from typing import NamedTuple

from tests.rigs import unstable
from tests.rigs.waiting import LIMIT_S


class _Program(NamedTuple):
    package: str
    folder: str
    version_argument: str


PROGRAMS = {
    "etcd": _Program("etcd-server", "usr/bin", "--version"),
    "etcdctl": _Program("etcd-client", "usr/bin", "version"),
    "haproxy": _Program("haproxy", "usr/sbin", "-v"),
    "pgbouncer": _Program("pgbouncer", "usr/sbin", "--version"),
    "pgbackrest": _Program("pgbackrest", "usr/bin", "version"),
}


@cache
def bin_dir() -> Path:
    """Return a directory that has only these programs, and that every user can enter. The test
    needs "newest". Raises SubprocessError."""
    packages = [program.package for program in PROGRAMS.values()]
    files = [f"{program.folder}/{name}" for name, program in PROGRAMS.items()]
    return unstable.unpacked("newest", packages, "programs", files)


def versions() -> dict[str, str]:
    """Start each program, and return the version that it reports. Raises SubprocessError."""
    found: dict[str, str] = {}
    for name, program in PROGRAMS.items():
        command = (bin_dir() / name, program.version_argument)
        output = subprocess.check_output(command, text=True, timeout=LIMIT_S)
        found[name] = re.findall(r"\d+(?:\.\d+)+", output)[0]
    return found


if __name__ == "__main__":
    print(bin_dir())
