"""Checks that this machine can do a chaos run, and cleans up after runs that were killed."""

import os
import subprocess
import tempfile
from pathlib import Path

from tests.rigs.chaos.disks import remove_base, thaw_below
from tests.rigs.chaos.net import NETNS, PREFIX, remove_namespaces
from tests.rigs.cluster.processes import command_line
from tests.rigs.suites.needs import why_unmet

NEEDS = ("namespaces", "etcd", "haproxy", "zookeeper")
"""The requirements of a run, as tests/rigs/suites/needs.py names them."""


def what_is_missing() -> str:
    """Return why no run is possible on this machine, or ""."""
    for name in NEEDS:
        if why := why_unmet(name):
            return f"it needs {name}: {why}"
    return _not_allowed("ip", "netns", "add") or _not_allowed("losetup", "--find")


def _not_allowed(*command: str) -> str:
    probe = f"{PREFIX}-{os.getpid()}-probe"
    arguments = [*command, probe] if command[0] == "ip" else [*command]
    done = subprocess.run(arguments, capture_output=True, text=True, check=False)
    if done.returncode:
        return f"`{' '.join(arguments)}` is not allowed here: {done.stderr.strip()}"
    if command[0] == "ip":
        remove_namespaces([probe])
    return ""


def owner_of(name: str) -> int | None:
    """Return the run's pid from the name of its namespace or directory; None for any other name."""
    words = name.split("-")
    return int(words[1]) if words[0] == PREFIX and len(words) > 2 and words[1].isdigit() else None


def is_left(name: str) -> bool:
    """Return whether this namespace or directory belongs to a chaos run that has ended."""
    owner = owner_of(name)
    if owner is None or owner == os.getpid():
        return False
    return not any("python" in word for word in command_line(owner)[:1])


def remove_leftovers() -> None:
    """Remove the namespaces, mounts and directories of runs that have ended."""
    bases = [p for p in Path(tempfile.gettempdir()).glob(f"{PREFIX}-*") if is_left(p.name)]
    for base in bases:
        # A process that waits for a frozen file system cannot be killed.
        thaw_below(base)
    names = os.listdir(NETNS) if NETNS.exists() else []
    remove_namespaces(name for name in names if is_left(name))
    for base in bases:
        remove_base(base)
