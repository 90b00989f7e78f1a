"""The names of the files in a WAL archive, which may have millions."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from pgregent.common.utilities.wal_names import SEGMENT_NAME, segment_number, timeline_of


@dataclass(frozen=True, slots=True)
class ArchivedNames:
    """A directory is the first 16 digits of a segment's name, by which pgBackRest groups them.
    Bit N of its value is set if it has the segment whose last 8 digits are N."""

    directories: Mapping[str, int] = frozendict()
    others: frozenset[str] = frozenset()
    """The history files and the .partial files."""

    @staticmethod
    def union(parts: Iterable[ArchivedNames]) -> ArchivedNames:
        directories: dict[str, int] = {}
        others: set[str] = set()
        for part in parts:
            others |= part.others
            for directory, bits in part.directories.items():
                directories[directory] = directories.get(directory, 0) | bits
        return ArchivedNames(directories, frozenset(others))

    def __contains__(self, name: str) -> bool:
        if not SEGMENT_NAME.fullmatch(name):
            return name in self.others
        return bool(self.directories.get(name[:16], 0) >> int(name[16:], 16) & 1)

    @property
    def timelines(self) -> set[int]:
        """The timelines that have whole segments."""
        return {timeline_of(directory) for directory, bits in self.directories.items() if bits}

    @property
    def partial(self) -> list[str]:
        return [name for name in self.others if name.endswith(".partial")]

    def ranges(self, timeline: int, size: int) -> list[range]:
        """Return the numbers of a timeline's whole segments, in order. No two ranges touch."""
        found: list[range] = []
        for directory in sorted(d for d in self.directories if timeline_of(d) == timeline):
            base = segment_number(f"{directory}00000000", size)
            for first, stop in _set_bits(self.directories[directory]):
                if found and found[-1].stop == base + first:
                    found[-1] = range(found[-1].start, base + stop)
                else:
                    found.append(range(base + first, base + stop))
        return found


def _set_bits(bits: int) -> Iterator[tuple[int, int]]:
    """Yield the start and the end of each run of set bits, lowest first."""
    return (run.span() for run in re.finditer("1+", f"{bits:b}"[::-1]))
