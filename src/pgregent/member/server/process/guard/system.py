"""The guard's calls to Linux: its clock, and finding and signalling the server's processes."""

import contextlib
import ctypes
import os
import time

libc = ctypes.CDLL(None, use_errno=True)


def boottime() -> float:
    """Return the time on the clock of the deadlines."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def prctl(option: int, value: int) -> None:
    """Set an attribute of this process with prctl(2). Raises OSError."""
    if libc.prctl(option, value, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), f"prctl({option}) failed")


def children_by_task(pid: int) -> list[int]:
    """Return the children of `pid`, as the kernel lists them for each of its threads."""
    found: list[int] = []
    try:
        for task in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{task}/children", "rb") as file:
                found += map(int, file.read().split())
    except OSError:
        pass  # The process is gone, and its children have become the guard's.
    return found


def children_by_stat(pid: int) -> list[int]:
    """Return the children of `pid`, also on kernels without CONFIG_PROC_CHILDREN."""
    found: list[int] = []
    for name in os.listdir("/proc"):
        if not name.isdigit():
            continue
        try:
            with open(f"/proc/{name}/stat", "rb") as file:
                parent = int(file.read().rpartition(b")")[2].split()[1])
        except OSError:
            continue
        if parent == pid:
            found.append(int(name))
    return found


_HAS_CHILDREN_FILE = os.path.exists(f"/proc/self/task/{os.getpid()}/children")
children = children_by_task if _HAS_CHILDREN_FILE else children_by_stat


def descendants() -> list[int]:
    """Return all descendants of the guard, parents before their children."""
    seen: dict[int, None] = {}
    stack = children(os.getpid())
    while stack:
        pid = stack.pop()
        if pid not in seen:
            seen[pid] = None
            stack += children(pid)
    return list(seen)


def signal_descendants(number: int) -> None:
    """Send a signal to all descendants of the guard."""
    # Parents first, and their children are read after the signal: a killed or stopped parent forks
    # and reaps no child, so no process is missed, and no pid that is read here can belong to a new
    # process by then. Reading is the slow part, so a whole generation is signalled before it.
    seen: set[int] = set()
    generation = set(children(os.getpid()))
    while generation:
        for pid in generation:
            # The process is gone, or the guard may not kill it and will never report "empty".
            with contextlib.suppress(OSError):
                os.kill(pid, number)
        seen |= generation
        generation = {child for pid in generation for child in children(pid)} - seen
