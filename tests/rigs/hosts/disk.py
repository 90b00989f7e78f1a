"""Builds the disk of a fresh Debian host. Its programs are those of a root: host.sh mounts them.
apt has no sources there, so it can install only a package file, or what that root has.
"""

import os
import re
import shutil
from collections.abc import Mapping
from pathlib import Path

from tests.rigs.chaos.net import run
from tests.rigs.hosts.debian import Debian
from tests.rigs.timeouts import member_environment

UNITS = (
    *("etcd.service", "haproxy.service", "nftables.service", "postgresql@.service"),
    *("sysinit.target", "basic.target", "multi-user.target", "network-pre.target"),
    *("network-online.target", "shutdown.target", "umount.target", "pgbouncer.service"),
    *("network.target", "final.target", "exit.target", "systemd-exit.service"),
)
"""The only Debian units that a host needs."""
_FOLDERS = (
    *("dev", "local/bin", "mnt", "opt", "proc", "root", "run", "sys", "tmp", "usr", "units"),
    *("var/cache/apt/archives/partial", "var/lib/apt/lists/partial", "usr.upper", "usr.work"),
    *("var/lib/dpkg/info", "var/lib/dpkg/updates"),
    *("var/lib/haproxy/dev", "var/lib/postgresql", "var/log/apt", "var/tmp"),
)
_THIS_MACHINE = ("apt", "pgregent", "postgresql", "systemd/system")
"""The folders of /etc that are removed from the copy, because a fresh host does not have them."""
# Java's container support would depend on this machine's control groups.
_EVERY_SERVICE = """\
[Service]
StandardOutput=append:/var/log/%N.log
Environment="JAVA_TOOL_OPTIONS=-XX:-UsePerfData -XX:-UseContainerSupport"
"""


def make_disk(disk: Path, name: str, addresses: Mapping[str, str], debian: Debian) -> None:
    """Fill `disk`, an empty directory, for the host `name`."""
    for folder in _FOLDERS:
        (disk / folder).mkdir(parents=True)
    for link in ("bin", "sbin", "lib", "lib64"):
        (disk / link).symlink_to(f"usr/{link}")
    (disk / "var/run").symlink_to("/run")
    run("cp", "-a", str(debian.root / "etc"), str(disk))
    for folder in _THIS_MACHINE:
        shutil.rmtree(disk / "etc" / folder, ignore_errors=True)
    for folder in ("apt/apt.conf.d", "apt/preferences.d", "apt/sources.list.d", "systemd/system"):
        (disk / "etc" / folder).mkdir(parents=True)
    (disk / "etc/dpkg/dpkg.cfg.d/tests").write_text("force-unsafe-io\n")
    known = "".join(f"{address} {host}\n" for host, address in addresses.items())
    _replace(disk / "etc/hosts", f"127.0.0.1 localhost\n{known}")
    _replace(disk / "etc/hostname", f"{name}\n")
    _replace(disk / "etc/resolv.conf", "")
    os.chown(disk / "var/lib/postgresql", *debian.owner("postgres"))
    (disk / "var/lib/etcd").mkdir(0o700)
    os.chown(disk / "var/lib/etcd", *debian.owner("etcd"))
    (disk / "units/service.d").mkdir()
    variables = "".join(f"Environment={k}={v}\n" for k, v in member_environment().items())
    (disk / "units/service.d/tests.conf").write_text(_EVERY_SERVICE + variables)
    register_packages(disk, debian)


def register_packages(disk: Path, debian: Debian) -> None:
    """Give the disk the units and the list of packages of this release."""
    _write_dpkg_database(disk / "var/lib/dpkg", debian)
    for unit in UNITS:
        shutil.copy(debian.root / "lib/systemd/system" / unit, disk / "units")


def _write_dpkg_database(folder: Path, debian: Debian) -> None:
    """List the root's packages without their files, which dpkg would read in every run."""
    kept = re.compile(r"(?m)^(?:Package|Version|Architecture|Conffiles):.*(?:\n /.*)*\n")
    packages = {
        entry.split()[1]: "".join(kept.findall(f"{entry}\n"))
        for entry in (debian.root / "var/lib/dpkg/status").read_text().split("\n\n")
        if "Status: install ok installed" in entry and not entry.startswith("Package: pgregent")
    }
    rest = "Status: install ok installed\nMaintainer: -\nDescription: -\n\n"
    (folder / "status").write_text("".join(entry + rest for entry in packages.values()))
    for name in packages:
        (folder / "info" / f"{name}.list").touch()


def _replace(file: Path, text: str) -> None:
    file.unlink(missing_ok=True)  # It may be a link to this machine's own.
    file.write_text(text)
