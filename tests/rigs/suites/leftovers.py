"""Finds and removes what tests have left: processes, mounts, directories, shared memory."""

import ctypes
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from functools import cache
from pathlib import Path

from tests.rigs import places, preloaded
from tests.rigs.cluster import processes

MARK = "TEST_SCRATCH"
"""The environment variable that identifies a test's process, even after its parent has exited."""
_SEGMENT_BYTES = 56
"""The size of the shared memory segment by which a server sees that another one uses its data."""
_IPC_RMID = 0
_KILL_S = 60.0
_libc = ctypes.CDLL(None)
_OLDER = {(found.pid, found.started) for found in processes.all_processes().values()}
"""The processes that ran before any test, such as a `tee` that the shell made our child."""


@cache
def _reaper() -> int:
    """Return the process that adopts orphans: init, or a service manager."""
    script = "sleep 60 >/dev/null 2>&1 & echo $!"
    pid = subprocess.check_output(["sh", "-c", script], env={"PATH": os.defpath})
    orphan = processes.read_process(int(pid))
    assert orphan
    os.kill(orphan.pid, signal.SIGKILL)
    return orphan.parent


def find_processes(scratch: Path, others: Sequence[Path]) -> set[int]:
    """Return the processes that tests have started.

    An orphan is recognized by MARK in its environment, or by working in one of these directories. A
    user's own process there, such as `tail -f`, is not included.
    """
    reaper, marks = _reaper(), (f"\0{MARK}={scratch}\0", f"\0{MARK}={scratch}/")
    working = set[int]().union(*map(processes.belonging_to, (scratch, *others)))
    found: set[int] = set()
    for process in processes.all_processes().values():
        if (process.pid, process.started) in _OLDER:
            continue
        variables = f"\0{processes.environment(process.pid)}"
        if (
            process.parent == os.getpid()
            or any(mark in variables for mark in marks)
            or (process.parent == reaper and process.pid in working)
        ):
            found |= processes.descendants(process.pid)
    # These helpers stay for as long as this process lives.
    helpers = ("multiprocessing.resource_tracker", preloaded.SERVER)
    return found.difference(*(processes.titled(found, title) for title in helpers))


def end_processes(scratch: Path, others: Sequence[Path], grace: float) -> list[str]:
    """Kill the tests' processes that do not exit within `grace` seconds, and return their
    commands."""
    deadline = time.monotonic() + grace
    killed: dict[int, str] = {}
    while left := find_processes(scratch, others):
        if time.monotonic() >= deadline:
            killed = {pid: " ".join(processes.command_line(pid)).strip() for pid in left} | killed
            processes.send(left, signal.SIGKILL)
        assert time.monotonic() < deadline + _KILL_S, f"processes {left} survive SIGKILL"
        time.sleep(0.02)
    return [f"{pid}: {command}" for pid, command in sorted(killed.items())]


def empty(scratch: Path) -> None:
    """Unmount and remove everything in the directory, except the folders with the prefix KEPT."""
    mounts = (line.split()[1] for line in Path("/proc/self/mounts").read_text().splitlines())
    for place in reversed([place for place in mounts if place.startswith(f"{scratch}/")]):
        subprocess.run(["umount", "--lazy", place], check=True, timeout=60)
    for entry in scratch.iterdir():
        if entry.is_symlink() or not entry.is_dir():
            entry.unlink()
        elif not entry.name.startswith(places.KEPT):
            remove(entry)


def remove(directory: Path) -> None:
    """Remove a directory tree, even if a test has taken away its permissions."""
    directory.chmod(0o700)
    for parent, folders, _ in os.walk(directory):
        for folder in (Path(parent, name) for name in folders):
            if not folder.is_symlink():
                folder.chmod(0o700)
    shutil.rmtree(directory)


def free_segments() -> None:
    """Remove the shared memory segments of dead servers. The kernel has room for 4096, and a server
    removes an old one only if it starts in the same data directory."""
    for line in Path("/proc/sysvipc/shm").read_text().splitlines()[1:]:
        _, segment, _, size, creator, _, attached, *_ = line.split()
        dead = attached == "0" and not Path("/proc", creator).exists()
        if dead and int(size) == _SEGMENT_BYTES:
            _libc.shmctl(int(segment), _IPC_RMID, None)
