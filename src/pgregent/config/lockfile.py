"""A lock file that says who holds it: how processes of one directory find each other.

The lock is flock's: the kernel drops it when the process ends in any way, so a file left behind
means nothing. The file holds the owner's pid.

Whoever starts a process that is to hold a lock takes the lock first, and hands it on. So no other
process can take the lock during the start, which may last a second.
"""

import fcntl
import os
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pgregent.core.errors import Refused

_PATIENCE_S = 0.5
_POLL_S = 0.02


@dataclass(slots=True)
class Lock:
    """A lock that this process holds until `release` or its own end."""

    path: Path
    fd: int

    def release(self) -> None:
        """Release the lock. The file stays, empty."""
        if self.fd >= 0:
            with suppress(OSError):
                os.ftruncate(self.fd, 0)
            os.close(self.fd)
            self.fd = -1


def take_free_lock(path: Path) -> Lock | None:
    """Take the lock for a process that is to be started; None if another process holds it."""
    fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(fd)
        return None
    os.ftruncate(fd, 0)
    return Lock(path, fd)


def hand_on(lock: Lock, pid: int) -> None:
    """Leave the lock to the process `pid`, which has inherited the lock's file descriptor."""
    os.pwrite(lock.fd, f"{pid}\n".encode(), 0)
    os.close(lock.fd)
    lock.fd = -1


def _handed_on(path: Path) -> int | None:
    """The inherited descriptor of a lock that was handed on to this process; None if there is
    none."""
    for fd in (int(name) for name in os.listdir("/proc/self/fd")):
        with suppress(OSError):
            if os.get_inheritable(fd) and os.path.samestat(os.fstat(fd), path.stat()):
                os.set_inheritable(fd, False)
                return fd
    return None


def hold_lock(path: Path) -> Lock:
    """Take the lock, unless it was handed on to this process, and write this process's pid into the
    file (0600).

    Raises Refused if another process still holds the lock after 0.5 s. It waits that long because
    `lock_holder` in another process takes the lock for a moment to see whether it is free.
    """
    inherited = _handed_on(path)
    lock = None if inherited is None else Lock(path, inherited)
    deadline = time.monotonic() + _PATIENCE_S
    while lock is None and (lock := take_free_lock(path)) is None:
        if time.monotonic() > deadline:
            pid = lock_holder(path)
            who = f"process {pid}" if pid else "another process"
            raise Refused(
                f"{who} holds {path}: another pgregent runs with this directory already; stop "
                "it, or start this one with a directory of its own"
            )
        time.sleep(_POLL_S)
    os.ftruncate(lock.fd, 0)
    os.pwrite(lock.fd, f"{os.getpid()}\n".encode(), 0)
    return lock


def lock_holder(path: Path) -> int | None:
    """The pid of the living process that holds the lock, or None. Waits at most 0.5 s."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    try:
        deadline = time.monotonic() + _PATIENCE_S
        while True:
            try:
                fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                # Held, but perhaps so freshly that the pid is not there yet.
                pid = os.pread(fd, 32, 0).strip()
                if pid.isdigit() and os.path.exists(f"/proc/{int(pid)}"):
                    return int(pid)
            else:
                return None
            if time.monotonic() > deadline:
                return None
            time.sleep(_POLL_S)
    finally:
        os.close(fd)
