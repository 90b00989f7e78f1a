"""Finds a process's control groups, of version 1 or 2, and reads their limit of memory."""

from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from pgregent.common.utilities.small_files import read_small_file


@lru_cache(maxsize=4)
def directories(cgroups: Path, membership: bytes, controller: str) -> tuple[str, ...]:
    """Return a process's group and those above it. `membership` is the content of its file
    /proc/PID/cgroup. A container may see its own group as the top."""
    groups: list[str] = []
    for line in membership.decode(errors="replace").splitlines():
        controllers, _, name = line.partition(":")[2].partition(":")
        if not controllers or controller in controllers.split(","):
            top = cgroups / (controller if controllers else "")
            path = Path(name.lstrip("/"))
            groups += [str(top / group) for group in (path, *path.parents)]
    return tuple(groups)


def memory_limit() -> int | None:
    """Return the lowest limit in bytes of this process's groups; None if there is none."""
    limits: list[int] = []
    with suppress(OSError):
        membership = read_small_file("/proc/self/cgroup")
        for group in directories(Path("/sys/fs/cgroup"), membership, "memory"):
            for name in ("memory.max", "memory.limit_in_bytes"):
                with suppress(OSError, ValueError):  # Version 2 says "max" for no limit.
                    limits.append(int(read_small_file(f"{group}/{name}")))
    return min(limits, default=None)
