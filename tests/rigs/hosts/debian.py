"""Provides the Debian releases that hosts run: this machine's Debian 12, or a root with Debian
13."""

import fcntl
import hashlib
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.rigs import conda

_PACKAGES = (
    "ca-certificates,curl,etcd-client,etcd-server,haproxy,iproute2,locales,logrotate,nftables,"
    "openssl,pgbackrest,pgbouncer,postgresql,postgresql-17-cron,procps,python3-venv,systemd,"
    "zookeeper"
)
_BUILD_S = 1800


@dataclass(frozen=True, slots=True)
class Debian:
    root: Path
    postgresql: int

    def adapted(self, commands: str) -> str:
        """Return the manual's commands with this release's version of PostgreSQL."""
        return re.sub(r"(?<=postgresql[-/])\d\d\b", str(self.postgresql), commands)

    def owner(self, user: str) -> tuple[int, int]:
        """Return a user's uid and gid, which differ between the releases' roots."""
        [(uid, gid)] = re.findall(
            rf"(?m)^{user}:[^:]*:(\d+):(\d+):", (self.root / "etc/passwd").read_text()
        )
        return int(uid), int(gid)


DEBIAN_12 = Debian(Path("/"), 15)


def debian_13() -> Debian:
    """Return Debian 13, whose root is built once, in the user's cache. The test needs
    "mmdebstrap"."""
    root = conda.cache() / f"debian-13-{hashlib.sha256(_PACKAGES.encode()).hexdigest()[:12]}"
    with root.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            unfinished = root.with_suffix(".new")
            shutil.rmtree(unfinished, ignore_errors=True)
            # In a mount namespace, so that an interrupted build leaves nothing mounted in the root.
            build = ("unshare", "-m", "mmdebstrap", "--mode=root", "--variant=apt")
            options = ("--dpkgopt=force-unsafe-io", f"--include={_PACKAGES}")
            command = [*build, *options, "trixie", unfinished, _mirror()]
            subprocess.run(command, check=True, timeout=_BUILD_S)
            unfinished.rename(root)
    return Debian(root, 17)


def _mirror() -> str:
    """Return the archive from which this machine installs Debian's packages."""
    ask = ("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian")
    found = subprocess.check_output(ask, text=True).split()
    assert found, "apt knows no archive of Debian: run `apt-get update`"
    return found[0]
