"""Inspects local processes through /proc, and signals them through pidfds."""

import ctypes
import os
from pathlib import Path

# Linux's numbers of these system calls. A Python that was built for an old C library, as
# conda-forge's is, has neither os.pidfd_open nor signal.pidfd_send_signal.
_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434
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
    parent_and_state = _stat(pid)
    return parent_and_state is not None and parent_and_state[1] not in "ZX"


def descendants(pid: int) -> list[int]:
    """Return all descendants of the process, parents first."""
    children: dict[int, list[int]] = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit() and (found := _stat(int(entry.name))) is not None:
            children.setdefault(found[0], []).append(int(entry.name))
    tree = [pid]
    for parent in tree:
        tree.extend(children.pop(parent, ()))
    return tree[1:]


def _stat(pid: int) -> tuple[int, str] | None:
    """Return the parent pid and the state of a process, or None if it does not exist."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text(errors="replace")
    except OSError:
        return None
    fields = text[text.rindex(")") + 2 :].split()
    return int(fields[1]), fields[0]
