"""Installs what the selected tests need from Debian, conda-forge, PyPI and npm.

This needs root. It also starts a container engine if the tests need one.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.rigs import conda, newest
from tests.rigs.applications import drivers
from tests.rigs.postgresql import current, prerelease, versions
from tests.rigs.suites.needs import NEEDS, missing_packages, why_unmet

_ENGINE = Path(__file__).resolve().parents[3] / ".ci/container-engine"
_CREATECLUSTER = Path("/etc/postgresql-common/createcluster.conf")
_SERVICES = {
    "etcd-server": "etcd",
    "haproxy": "haproxy",
    "postgresql-15-repmgr": "repmgrd",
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
    """Install Debian packages, and disable the services that they add. Raises
    CalledProcessError."""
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


def install_from_conda() -> None:
    """Install conda-forge's programs now, so that no test spends its time limit on that."""
    for major in versions.RELEASES:
        versions.bin_dir_of(major)
    conda.bin_dir(conda.CONSUL)
    conda.bin_dir(conda.KUBERNETES)


def provide(wanted: set[str]) -> int:
    """Install what these needs lack, and return an exit code."""
    needs = wanted & NEEDS.keys()  # A test with an unknown need fails, and says so.
    try:
        if packages := missing_packages(needs):
            if shutil.which("apt-get") is None:
                print(f"cannot install without apt-get: {' '.join(packages)}", file=sys.stderr)
                return 2
            print(f"installing {' '.join(packages)}", flush=True)
            install(packages)
        if "prerelease" in needs:
            prerelease.bin_dir()
        if "current" in needs:
            for major in current.MAJORS:
                current.bin_dir(major)
        if "newest" in needs:
            newest.bin_dir()
        if "drivers" in needs:
            drivers.install()
        # Without micromamba or an engine, the tests that need them fail and say so.
        if "micromamba" in needs and not why_unmet("micromamba"):
            install_from_conda()
        if "containers" in needs:
            subprocess.run([_ENGINE], check=False)
    except subprocess.SubprocessError as error:
        print(
            f"{error} The packages are those of Debian 12 and conda-forge. To do without one, "
            'leave out the tests that need it: make test-all PYTEST="--without NEED"',
            file=sys.stderr,
        )
        return 1
    return 0
