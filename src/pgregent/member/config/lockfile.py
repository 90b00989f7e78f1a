"""Lock files that name their holder, so that the processes of one directory can find each other.

The lock is an flock: the kernel releases it however the process ends, so a leftover file means
nothing. The file contains the holder's pid.

A parent takes the lock before it starts a child, and passes it on. That way no other process can
take the lock while the child starts, which may take a second.
"""

import os
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.attempts import attempts
from pgregent.common.utilities.file_locks import try_flock
from pgregent.core.errors import Refused

WAITING_LOCK = "waiting.lock"
"""In the state directory. An agent holds it while it waits for an existing server's conversion."""
_TIMEOUT_S = 0.5
_POLL_S = 0.02


@dataclass(slots=True)
class Lock:
    """A lock that this process holds until it calls `release` or exits."""

    path: Path
    fd: int

    def release(self) -> None:
        """Release the lock. The file stays, empty."""
        if self.fd >= 0:
            with suppress(OSError):
                os.ftruncate(self.fd, 0)
            os.close(self.fd)
            self.fd = -1


def try_lock(path: Path) -> Lock | None:
    """Take the lock without waiting. Returns None if another process holds it."""
    fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    if not try_flock(fd):
        os.close(fd)
        return None
    os.ftruncate(fd, 0)
    return Lock(path, fd)


def pass_lock(lock: Lock, pid: int) -> None:
    """Pass the lock to the process `pid`, which has inherited its file descriptor."""
    os.pwrite(lock.fd, f"{pid}\n".encode(), 0)
    os.close(lock.fd)
    lock.fd = -1


def _inherited_fd(path: Path) -> int | None:
    """Return the descriptor of the lock if this process has inherited it, otherwise None."""
    for fd in (int(name) for name in os.listdir("/proc/self/fd")):
        with suppress(OSError):
            if os.get_inheritable(fd) and os.path.samestat(os.fstat(fd), path.stat()):
                os.set_inheritable(fd, False)
                return fd
    return None


def hold_lock(path: Path) -> Lock:
    """Take the lock, or use the inherited one, and write this process's pid into the file (0600).

    Raises Refused if another process still holds the lock after a short wait. That is needed
    because `lock_holder` in another process takes the lock briefly to test it.
    """
    inherited = _inherited_fd(path)
    lock = None if inherited is None else Lock(path, inherited)
    deadline = time.monotonic() + time_limit(_TIMEOUT_S)
    while lock is None and (lock := try_lock(path)) is None:
        if time.monotonic() > deadline:
            pid = lock_holder(path)
            who = f"process {pid}" if pid else "another process"
            raise Refused(
                f"{who} holds {path}: another pgregent already uses this directory; stop it, or "
                "choose a different directory",
                "directory_in_use",
            )
        time.sleep(_POLL_S)
    os.ftruncate(lock.fd, 0)
    os.pwrite(lock.fd, f"{os.getpid()}\n".encode(), 0)
    return lock


def lock_holder(path: Path) -> int | None:
    """Return the pid of the live process that holds the lock, or None. May wait briefly."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    try:
        for _ in attempts(time_limit(_TIMEOUT_S), every=_POLL_S):
            if try_flock(fd, shared=True):
                break
            # The lock is held, but its holder may not have written its pid yet.
            pid = os.pread(fd, 32, 0).strip()
            if pid.isdigit() and os.path.exists(f"/proc/{int(pid)}"):
                return int(pid)
        return None
    finally:
        os.close(fd)
