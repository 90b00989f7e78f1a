"""Installs programs that Debian 12 lacks from conda-forge, once, into the user's cache."""

import fcntl
import hashlib
import os
import subprocess
from pathlib import Path

CONSUL = ("consul",)
HELM = ("kubernetes-helm",)
SEAWEEDFS = ("seaweedfs=4.18",)
KUBERNETES = (
    *(f"kubernetes-{part}=1.34" for part in ("server", "node", "client")),
    *(*HELM, "etcd", "coredns"),
)
ARGO_CD = {version: (f"argocd-cli={version}", "redis-server") for version in ("2.12", "3.4")}
_CACHE = Path("/var/tmp", f"pgregent-tests-{os.geteuid()}")
"""The cache is not in the home directory, which the test servers' unprivileged users cannot
enter."""
_INSTALL_S = 600


def cache() -> Path:
    """Return the directory for what tests install once."""
    _CACHE.mkdir(mode=0o755, exist_ok=True)
    assert _CACHE.lstat().st_uid == os.geteuid(), f"{_CACHE} belongs to another user"
    return _CACHE


def bin_dir(packages: tuple[str, ...]) -> Path:
    """Return the directory with the programs of these packages. The test needs "micromamba"."""
    prefix = cache() / hashlib.sha256(" ".join(packages).encode()).hexdigest()[:12]
    with prefix.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (done := prefix / ".installed").exists():
            create = ("micromamba", "create", "--quiet", "--yes", "--prefix", prefix)
            channel = ("--override-channels", "--channel", "conda-forge")
            subprocess.run([*create, *channel, *packages], check=True, timeout=_INSTALL_S)
            done.touch()
    return prefix / "bin"
