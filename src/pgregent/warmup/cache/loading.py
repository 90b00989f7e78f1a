"""Reads the blocks of a map into this member's page cache."""

import os
import re
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from pgregent.warmup.cache import block_map
from pgregent.warmup.cache.block_map import Heat, Record
from pgregent.warmup.cache.page_cache import BLOCK, FileSystems, cached_blocks, opened
from pgregent.warmup.pace import Pace

_RUN = re.compile(f"1{{1,{(128 << 10) // BLOCK}}}")
"""One request. The kernel shortens longer ones."""
_AT_ONCE = 8
"""A write of WAL may have to wait for this many requests."""
_SMALLEST_COST = 64 << 10
"""Volumes also limit the number of requests, so a small one counts as this many bytes."""


@dataclass(slots=True, kw_only=True)
class Loading:
    """One pass over a map, down to the `coldest` blocks. The agent's loop reads the bytes that are
    `wanted` and `done`."""

    data_dir: Path
    pace: Pace
    coldest: Heat
    has_readers: bool
    wanted: int = 0
    done: int = 0

    def run(self, path: Path, room: int) -> str:
        """Return a note if blocks were left out. Raises OSError, Damaged, Interrupted."""
        file_systems = FileSystems()
        with block_map.reading(path) as file:
            counts = (one.count for one in block_map.records(file) if one.heat <= self.coldest)
            self.wanted = sum(counts) * BLOCK
            for heat in range(self.coldest + 1):
                for record in block_map.records(file):
                    if record.heat == heat and self.done + BLOCK <= room:
                        blocks = _first(record.read_blocks(file), (room - self.done) // BLOCK)
                        self._load(record, blocks, file_systems)
                    self.pace.rest()
        # A primary's cache fills all its memory, so an equal standby never has room for all of it.
        if room < self.wanted / 2:
            beside = " beside what its clients read" if self.has_readers else ""
            return f"only {room >> 20} of the primary's {self.wanted >> 20} MB fit{beside}"
        return file_systems.note

    def _load(self, record: Record, blocks: int, file_systems: FileSystems) -> None:
        """A standby lacks unlogged tables, and those that it has not replayed yet."""
        end = self.done + blocks.bit_count() * BLOCK
        with suppress(FileNotFoundError), opened(f"{self.data_dir}/{record.name}") as descriptor:
            count = min(file_systems.visible_blocks(descriptor, record.name), blocks.bit_length())
            missing = blocks & ((1 << count) - 1) & ~cached_blocks(descriptor, count)
            self.done = end - missing.bit_count() * BLOCK
            runs = _RUN.finditer(f"{missing:b}"[::-1])
            while some := [(r.start() * BLOCK, len(r[0]) * BLOCK) for r in islice(runs, _AT_ONCE)]:
                self._read(descriptor, some)
        self.done = end

    def _read(self, descriptor: int, requests: list[tuple[int, int]]) -> None:
        for offset, size in requests:
            os.posix_fadvise(descriptor, offset, size, os.POSIX_FADV_WILLNEED)
        # The first read waits for the disk. A second makes the pages active, so that they replace
        # those of the past, and outlast the WAL that passes through the cache.
        for offset, size in requests * (1 if self.has_readers else 2):
            os.pread(descriptor, size, offset)
        self.done += sum(size for _, size in requests)
        self.pace.rest(sum(max(size, _SMALLEST_COST) for _, size in requests))


def _first(blocks: int, most: int) -> int:
    while (surplus := blocks.bit_count() - most) > 0:
        blocks &= (1 << (blocks.bit_length() - surplus)) - 1
    return blocks
