"""python -m tests.suites.install [--without SUITE]: install the packages of Debian and of
conda-forge that the extended tests lack. Other options, which are meant for pytest, are ignored."""

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests import conda
from tests.scenario import versions
from tests.suites.needs import NEEDS, missing_packages, why_unmet

_CREATECLUSTER = Path("/etc/postgresql-common/createcluster.conf")
_SERVICES = {
    "etcd-server": "etcd",
    "haproxy": "haproxy",
    "prometheus": "prometheus",
    "vip-manager": "vip-manager",
}
"""Packages that start a service of their own where systemd runs."""


def _new_services(packages: list[str]) -> list[str]:
    """Return the services that these packages will add. One that exists is the user's own."""
    if not Path("/run/systemd/system").is_dir():
        return []
    return [
        name
        for name in (_SERVICES[package] for package in packages if package in _SERVICES)
        if subprocess.run(["systemctl", "cat", name], capture_output=True, check=False).returncode
    ]


def install(packages: list[str]) -> None:
    """Raises CalledProcessError."""
    services = _new_services(packages)
    if "postgresql-15" in packages and not _CREATECLUSTER.exists():
        # Otherwise Debian creates and starts a cluster of its own.
        _CREATECLUSTER.parent.mkdir(exist_ok=True)
        _CREATECLUSTER.write_text("create_main_cluster = false\n")
    subprocess.run(["apt-get", "update", "-qq"], check=True)
    subprocess.run(
        ["apt-get", "install", "-y", "-qq", "--no-install-recommends", *packages],
        env={**os.environ, "DEBIAN_FRONTEND": "noninteractive"},
        stdout=subprocess.DEVNULL,
        check=True,
    )
    if services:
        subprocess.run(["systemctl", "disable", "--now", *services], check=True)


def install_from_conda() -> int:
    """A test would install these, too, but within its time limit."""
    try:
        for major in versions.RELEASES:
            versions.bin_dir_of(major)
        conda.bin_dir(conda.CONSUL)
        conda.bin_dir(conda.KUBERNETES)
    except subprocess.SubprocessError as error:
        print(
            f'{error} To do without: make test-all PYTEST="--without micromamba"', file=sys.stderr
        )
        return 1
    return 0


def install_from_debian(packages: list[str]) -> int:
    names = " ".join(packages)
    if not packages:
        return 0
    if os.geteuid() != 0 or shutil.which("apt-get") is None:
        print(f"cannot install without root and apt-get: {names}", file=sys.stderr)
        return 2
    print(f"installing {names}", flush=True)
    try:
        install(packages)
    except subprocess.CalledProcessError as error:
        print(
            f"`{' '.join(error.cmd)}` failed. The packages are those of Debian 12; to do without "
            'one, leave out its suite: make test-all PYTEST="--without SUITE"',
            file=sys.stderr,
        )
        return 1
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--without", action="append", default=[])
    wanted = NEEDS.keys() - set(parser.parse_known_args()[0].without)
    if code := install_from_debian(missing_packages(wanted)):
        return code
    # Without the program, the tests that need it fail and say so.
    return install_from_conda() if "micromamba" in wanted and not why_unmet("micromamba") else 0


if __name__ == "__main__":
    sys.exit(main())
