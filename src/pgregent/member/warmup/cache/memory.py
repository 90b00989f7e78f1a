"""Finds how much of the page cache the primary's blocks may take on this member."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.control_groups import directories

_RESERVE = 0.1
"""The share of the memory that stays for WAL, replay and new processes."""
_GROUP_FILES = (
    ("memory.max", "memory.current", ""),
    ("memory.high", "memory.current", ""),
    ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Memory:
    """The bytes of the host or of a control group. `active` and `inactive` are cached files."""

    limit: int
    free: int
    active: int
    inactive: int


def find_room(*, has_readers: bool, root: Path = Path("/")) -> int:
    """Return the bytes. Readers keep the active pages, which were used more than once."""
    generations = root / "sys/kernel/mm/lru_gen/enabled"
    # The multi-generational LRU also counts pages as inactive that are read all the time.
    knows_active = not (generations.exists() and int(generations.read_text(), 16) & 1)
    rooms: list[int] = []
    for memory in _memories(root):
        unused = memory.inactive if knows_active else 0
        evictable = unused if has_readers else memory.inactive + memory.active
        rooms.append(memory.free + evictable - int(_RESERVE * memory.limit))
    return max(0, min(rooms))


def _memories(root: Path) -> Iterator[_Memory]:
    host = {name: kilobytes << 10 for name, kilobytes in _numbers(root / "proc/meminfo").items()}
    yield _Memory(
        limit=host["MemTotal:"],
        free=host["MemFree:"],
        active=host["Active(file):"],
        inactive=host["Inactive(file):"],
    )
    membership = (root / "proc/self/cgroup").read_bytes()
    for group in map(Path, directories(root / "sys/fs/cgroup", membership, "memory")):
        for limit_file, usage_file, prefix in _GROUP_FILES:
            with suppress(FileNotFoundError, ValueError):  # Version 2 says "max" for no limit.
                limit = int((group / limit_file).read_text())
                statistics = _numbers(group / "memory.stat")
                yield _Memory(
                    limit=limit,
                    free=limit - int((group / usage_file).read_text()),
                    active=statistics.get(f"{prefix}active_file", 0),
                    inactive=statistics.get(f"{prefix}inactive_file", 0),
                )


def _numbers(path: Path) -> dict[str, int]:
    return {words[0]: int(words[1]) for words in map(str.split, path.read_text().splitlines())}
