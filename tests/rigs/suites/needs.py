"""Lists the programs and privileges that a test can need beyond those of `make up`.

`make test` leaves out a test that names an entry with `@pytest.mark.needs(NAME)`.
"""

import os
import shutil
import subprocess
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from tests.rigs import releases
from tests.rigs.cluster import servers

BASIC_PROGRAMS = frozenset(
    {"bash", "make", "sh"}
    | {"cat", "chmod", "chown", "cp", "env", "false", "head", "ls", "sleep", "tail", "true"}
    | {"diff3", "find", "grep", "install", "ln", "mkdir", "mv", "sed", "setpriv", "tar"}
)
"""The programs besides Python that any test may start, because every Linux distribution has
them."""


@dataclass(frozen=True, slots=True)
class Need:
    files: Mapping[str, str] = field(default_factory=dict[str, str])
    """The Debian package of each program (by name) or other file (by absolute path). It is "" if
    Debian has none, and `problem` must then report a missing file."""
    root: bool = False
    problem: Callable[[], str] = str
    """Returns any other reason why the need is not met, or ""."""


def _engine_problem() -> str:
    asked = subprocess.run(
        ["docker", "info"], check=False, capture_output=True, text=True, timeout=30
    )
    return f"no container engine runs: {asked.stderr.strip()}" if asked.returncode else ""


def _micromamba_problem() -> str:
    if shutil.which("micromamba"):
        return ""
    return "not installed, and Debian 12 has no package: put the program micromamba on PATH"


def _cgroup_problem() -> str:
    return "" if Path("/sys/fs/cgroup/freezer/tasks").exists() else "the machine has no cgroup v1"


_UNSTABLE = Need({"apt-get": "apt", "dpkg-deb": "dpkg", "patchelf": "patchelf"})
"""What unpacks programs of Debian's unstable suite."""

NEEDS: Mapping[str, Need] = {
    "chromium": Need({"chromium": "chromium", "node": "nodejs"}),  # Playwright runs on Node.js.
    "containers": Need(
        {"docker": "docker.io", "docker-compose": "docker-compose"}, problem=_engine_problem
    ),
    "curl": Need({"curl": "curl"}),
    "drivers": Need(
        {
            "/usr/share/java/HikariCP.jar": "libhikaricp-java",
            "/usr/share/java/postgresql.jar": "libpostgresql-jdbc-java",
            "/usr/share/java/slf4j-nop.jar": "libslf4j-java",
            "java": "default-jdk-headless",
            "javac": "default-jdk-headless",
            "node": "nodejs",
            "npm": "npm",
        }
    ),
    "etcd": Need({"etcd": "etcd-server", "etcdctl": "etcd-client"}),
    "git": Need({"git": "git"}, problem=releases.history_problem),
    "haproxy": Need({"haproxy": "haproxy"}),
    "keepalived": Need({"keepalived": "keepalived"}),
    "kubernetes-node": Need(
        {
            "/usr/lib/cni/bridge": "containernetworking-plugins",
            "containerd": "containerd",
            "ldd": "libc-bin",
            "runc": "runc",
        },
        root=True,
        problem=_cgroup_problem,
    ),
    "logrotate": Need({"logrotate": "logrotate"}),
    "micromamba": Need({"micromamba": ""}, problem=_micromamba_problem),
    "mmdebstrap": Need({"mmdebstrap": "mmdebstrap", "apt-get": "apt", "gpg": "gpg"}, root=True),
    "namespaces": Need(
        {
            "fsfreeze": "util-linux",
            "hostname": "hostname",
            "ip": "iproute2",
            "losetup": "mount",
            "mkfs.ext4": "e2fsprogs",
            "mount": "mount",
            "nc": "netcat-openbsd",
            "nft": "nftables",
            "nsenter": "util-linux",
            "sysctl": "procps",
            "umount": "mount",
            "unshare": "util-linux",
        },
        root=True,
    ),
    "newest": _UNSTABLE,
    "openssl": Need({"openssl": "openssl"}),
    "pg_auto_failover": Need(
        {
            "pg_autoctl": "pg-auto-failover-cli",
            "/usr/lib/postgresql/15/lib/pgautofailover.so": "postgresql-15-auto-failover",
            "runuser": "util-linux",
        },
        root=True,
    ),
    "pg_cron": Need({"/usr/lib/postgresql/15/lib/pg_cron.so": "postgresql-15-cron"}),
    "pgbackrest": Need({"pgbackrest": "pgbackrest"}),
    "pgbouncer": Need({"pgbouncer": "pgbouncer"}),
    "pglogical": Need({"/usr/lib/postgresql/15/lib/pglogical.so": "postgresql-15-pglogical"}),
    "postgresql-15": Need(
        {
            str(servers.bin_dir_of(servers.DEBIAN) / "postgres"): "postgresql-15",
            "apt-get": "apt",
            "dpkg-deb": "dpkg",
        }
    ),
    "prerelease": _UNSTABLE,
    "current": Need(
        {"apt-cache": "apt", "apt-get": "apt", "dpkg-deb": "dpkg", "patchelf": "patchelf"}
    ),
    "prometheus": Need({"prometheus": "prometheus", "promtool": "prometheus"}),
    "repmgr": Need(
        {
            "repmgr": "postgresql-15-repmgr",
            "repmgrd": "postgresql-15-repmgr",
            "runuser": "util-linux",
        },
        root=True,
    ),
    "root": Need({"mount": "mount", "umount": "mount"}, root=True),
    "rpm": Need({"rpm": "rpm", "rpmbuild": "rpm", "dpkg-deb": "dpkg", "readelf": "binutils"}),
    "seaweedfs": Need({"weed": ""}, problem=_micromamba_problem),
    "systemd": Need(
        {
            "systemd-analyze": "systemd",
            "/lib/systemd/systemd": "systemd",
            "/usr/bin/python3": "python3",
        }
    ),
    "vip-manager": Need({"vip-manager": "vip-manager"}),
    "zookeeper": Need({"java": "zookeeper", "/usr/share/java/zookeeper.jar": "zookeeper"}),
}


def missing_packages(names: Iterable[str]) -> list[str]:
    """Return the Debian packages that these needs lack on this machine."""
    path = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"
    return sorted(
        {
            package
            for name in names
            for file, package in NEEDS[name].files.items()
            if package
            and not (Path(file).exists() if file.startswith("/") else shutil.which(file, path=path))
        }
    )


@cache
def why_unmet(name: str) -> str:
    """Return why this machine does not meet a need, or ""."""
    if NEEDS[name].root and os.geteuid() != 0:
        return "not running as root"
    if packages := missing_packages([name]):
        return f"not installed: apt-get install {' '.join(packages)}"
    return NEEDS[name].problem()


def providers_of(program: str) -> list[str]:
    """Return the needs that come with a program, which is given by name or path."""
    return [name for name, need in NEEDS.items() if Path(program).name in need.files]
