"""Watches the process of a session, and removes what keeps it from obeying SIGTERM."""

import contextlib
import os
import signal

from pgregent.common.utilities.process_stat import process_stat
from pgregent.postgres.programs.liveness import scheduling


def times_slept(pid: int) -> int | None:
    """Return how often the process has gone to sleep. None if it is running, or gone."""
    state, sleeps = scheduling(pid)
    return None if state in ("R", "") else sleeps


def is_frozen(pid: int) -> bool:
    process = process_stat(pid)
    return process is not None and process.state == "T"


def release(pid: int, postmaster: int) -> None:
    """Let a terminated session exit: kill its programs, which may ignore SIGTERM and outlive their
    shell, and continue it if it is frozen. Killing the session itself would restart the server."""
    process = process_stat(pid)
    if process is None or process.parent != postmaster:
        return
    for other in (int(name) for name in os.listdir("/proc") if name.isdigit()):
        with contextlib.suppress(OSError):
            if other != pid and os.getsid(other) == pid:  # Each backend calls setsid.
                os.kill(other, signal.SIGKILL)
    with contextlib.suppress(OSError):
        os.kill(pid, signal.SIGCONT)
