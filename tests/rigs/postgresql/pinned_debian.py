"""Provides a fixed minor release of Debian's PostgreSQL 15, for upgrades that need its ICU.

The installed release may be too recent to upgrade to those of `versions`, and conda-forge's older
builds of 15 have no ICU collations.
"""

import fcntl
import subprocess
from pathlib import Path

from tests.rigs import conda

_RELEASE = "15.18-0+deb12u1"
_INSTALL_S = 300


def bin_dir(release: str = _RELEASE) -> Path:
    """Return its bin directory, which the first call unpacks. The test needs "postgresql-15"."""
    root = conda.cache() / f"debian-{release}"
    root.mkdir(exist_ok=True)
    with (root / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (done := root / ".installed").exists():
            packages = (f"{name}={release}" for name in ("postgresql-15", "postgresql-client-15"))
            _run(root, "apt-get", "download", "-qq", *packages)
            for file in root.glob("*.deb"):
                _run(root, "dpkg-deb", "--extract", file.name, ".")
                file.unlink()
            done.touch()
    return root / "usr/lib/postgresql/15/bin"


def _run(folder: Path, *command: str) -> None:
    subprocess.run(command, cwd=folder, check=True, timeout=_INSTALL_S)
