"""Reaps a benchmark's orphaned processes at once, as systemd would.

Patroni's postmaster is an orphan. Until it is reaped, Patroni takes it for running, and the init
process of a virtual machine or a container can need seconds for that.
"""

import ctypes
import os
import signal

_PR_SET_CHILD_SUBREAPER = 36


def adopt_orphans() -> None:
    """Become the parent of all descendants whose own parent exits."""
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def continue_under_reaper() -> None:
    """Return in a child process. The parent reaps until that child exits, and takes its exit code.
    Call this before any thread is started."""
    adopt_orphans()
    if not (child := os.fork()):
        return
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C also reaches the child.
    signal.signal(signal.SIGTERM, lambda number, _: os.kill(child, number))
    while True:
        pid, status = os.wait()
        if pid == child:
            code = os.waitstatus_to_exitcode(status)
            os._exit(code if code >= 0 else 128 - code)
