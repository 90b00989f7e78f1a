"""Inspects local processes through /proc, and signals them through pidfds."""

import ctypes
import os

from pgregent.common.utilities.process_stat import process_stat

# Linux's numbers of these system calls. A Python that was built for an old C library, as
# conda-forge's is, has neither os.pidfd_open nor signal.pidfd_send_signal.
_PIDFD_SEND_SIGNAL = 424
_PIDFD_OPEN = 434
_libc = ctypes.CDLL(None, use_errno=True)


def pidfd_open(pid: int) -> int:
    """Open a descriptor for this process, never for a later one with its pid. It is readable once
    the process has exited, and is not inherited. Raises OSError."""
    return _system_call(_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Send a signal to the process of a descriptor. Raises OSError."""
    _system_call(_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0)


def _system_call(*arguments: int) -> int:
    result: int = _libc.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result


def is_alive(pid: int) -> bool:
    """True if the process exists and is not a zombie."""
    process = process_stat(pid)
    return process is not None and process.state not in "ZX"


def descendants(pid: int) -> list[int]:
    """Return all descendants of the process, parents first."""
    children: dict[int, list[int]] = {}
    for name in os.listdir("/proc"):
        if name.isdigit() and (process := process_stat(int(name))) is not None:
            children.setdefault(process.parent, []).append(int(name))
    tree = [pid]
    for parent in tree:
        tree.extend(children.pop(parent, ()))
    return tree[1:]
