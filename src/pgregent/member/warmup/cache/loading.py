"""Reads the blocks of a map into this member's page cache."""

import math
import re
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import BinaryIO

from pgregent.member.warmup.cache import block_map, decisions, page_cache
from pgregent.member.warmup.cache.block_map import BlockRecord
from pgregent.member.warmup.cache.decisions import Heat, Sizes
from pgregent.member.warmup.cache.page_cache import BLOCK, FileSystems, opened
from pgregent.member.warmup.pace import Pace

_RUN = re.compile(f"1{{1,{(128 << 10) // BLOCK}}}")
"""One request. The kernel shortens longer ones."""
_AT_ONCE = 8
"""A write of WAL may have to wait for this many requests."""
_SMALLEST_COST = 64 << 10
"""Volumes also limit the number of requests, so a small one counts as this many bytes."""
_SAMPLES = 200
"""At most so many files of each heat are examined to tell how warm the cache is."""
_RECENT_S = 3.0
"""A switchover spends at most so many seconds at the full rate on recent blocks."""
_CHEAP_TO_USE = 256 << 20
_KEEP_WAL_EVERY = 32 << 20


@dataclass(slots=True, kw_only=True)
class Loading:
    """One pass over a map. The agent's loop reads the bytes that are `wanted` and `done`."""

    data_dir: Path
    pace: Pace
    has_readers: bool
    is_urgent: bool = False
    """True if a switchover waits. Then a nearly warm cache is left as it is."""
    keep_wal: Callable[[], object] = bool
    """Called between the reads and after the last, so that they do not evict the newest WAL."""
    wanted: int = 0
    done: int = 0
    _fewest_blocks: int = 0
    _read: int = 0
    _cost: int = 0
    _wal_due_at: int = 0
    _file_systems: FileSystems = field(default_factory=FileSystems)

    def run(self, path: Path, room: int) -> str:
        """Return a note if blocks were left out. Raises OSError, Damaged, Interrupted."""
        if self.is_urgent and block_map.is_large(path):
            # A tiny file costs the new primary's clients no more than it would cost this pass.
            self._fewest_blocks = _SMALLEST_COST // BLOCK
        most_recent = _RECENT_S * self.pace.rate if self.is_urgent else 0
        with block_map.reading(path) as file:
            wanted = decisions.choose_wanted(self._count_listed(file), most_recent)
            self.wanted = sum(wanted.values())
            cached = dict.fromkeys(wanted, 0)
            if self.is_urgent or self.wanted > room:
                cached = self._sample_cached(file, wanted)
            quotas = decisions.plan_reads(wanted, cached, room, is_urgent=self.is_urgent)
            self.done = sum(cached[heat] for heat in wanted if heat not in quotas)
            for heat, quota in quotas.items():
                self._load(file, heat, quota, most_recent if heat is Heat.RECENT else math.inf)
            if self._read or self.is_urgent:
                self._restore_hottest(file, min(wanted[Heat.SHARED_BUFFERS], room))
                self.keep_wal()
        note = decisions.explain_lack_of_room(self.wanted, room, has_readers=self.has_readers)
        return note or self._file_systems.note

    def _records(self, file: BinaryIO) -> Iterator[BlockRecord]:
        for record in block_map.records(file):
            if record.count >= self._fewest_blocks:
                yield record
                self.pace.rest()

    def _count_listed(self, file: BinaryIO) -> Sizes:
        listed = dict.fromkeys(Heat, 0)
        for record in self._records(file):
            listed[record.heat] += record.count * BLOCK
        return listed

    def _sample_cached(self, file: BinaryIO, wanted: Sizes) -> Sizes:
        """Examine the files that lie at even steps through the blocks of each heat."""
        passed = dict.fromkeys(wanted, 0)
        steps_passed = dict.fromkeys(wanted, 0)
        steps_missing = dict.fromkeys(wanted, 0.0)
        for record in self._records(file):
            if wanted.get(heat := record.heat):
                passed[heat] += record.count * BLOCK
                if steps := passed[heat] * _SAMPLES // wanted[heat] - steps_passed[heat]:
                    steps_passed[heat] += steps
                    with self._opened(file, record) as (_, _, missing):
                        steps_missing[heat] += steps * missing.bit_count() / record.count
        return {heat: round(wanted[heat] * (1 - steps_missing[heat] / _SAMPLES)) for heat in wanted}

    @contextmanager
    def _opened(self, file: BinaryIO, record: BlockRecord) -> Generator[tuple[int, int, int]]:
        """Yield a descriptor for the record's file, and its cached and its missing blocks."""
        with ExitStack() as stack:
            try:
                descriptor = stack.enter_context(opened(f"{self.data_dir}/{record.name}"))
            except FileNotFoundError:  # The table is unlogged, or has not been replayed yet.
                yield -1, 0, 0
                return
            blocks = record.read_blocks(file)
            size = self._file_systems.visible_blocks(descriptor, record.name)
            count = min(size, blocks.bit_length())
            existing = blocks & ((1 << count) - 1)
            cached = page_cache.cached_blocks(descriptor, count)
            yield descriptor, existing & cached, existing & ~cached

    def _load(self, file: BinaryIO, heat: Heat, quota: int, most_cost: float = math.inf) -> None:
        """Read missing blocks of this heat: up to `quota` bytes, at a cost of about `most_cost`."""
        read_limit = self._read + quota
        cost_limit = self._cost + most_cost
        for record in self._records(file):
            if record.heat is heat:
                with self._opened(file, record) as (descriptor, _, missing):
                    self.done += (record.count - missing.bit_count()) * BLOCK
                    fitting = decisions.first_blocks(missing, (read_limit - self._read) // BLOCK)
                    for requests in _batches(fitting):
                        if self._cost >= cost_limit:
                            return
                        self._request(descriptor, requests)

    def _restore_hottest(self, file: BinaryIO, size: int) -> None:
        """Use and load the hottest pages once more, unless that costs much more than the loading
        did. They were loaded first, and the kernel evicts the oldest pages for new ones, for
        example in a promotion."""
        if size <= max(self._read, _CHEAP_TO_USE):
            for record in self._records(file):
                if record.heat is Heat.SHARED_BUFFERS:
                    with self._opened(file, record) as (descriptor, cached, _):
                        for requests in _batches(cached):
                            page_cache.read(descriptor, requests, activates=not self.has_readers)
                            self.pace.rest()
        if self._read:
            done = self.done
            self._load(file, Heat.SHARED_BUFFERS, size)
            self.done = done

    def _request(self, descriptor: int, requests: list[tuple[int, int]]) -> None:
        if self._read >= self._wal_due_at:
            self._wal_due_at = self._read + _KEEP_WAL_EVERY
            self.keep_wal()
        page_cache.read(descriptor, requests, activates=not self.has_readers)
        size = sum(size for _, size in requests)
        cost = sum(max(size, _SMALLEST_COST) for _, size in requests)
        self._read += size
        self.done += size
        self._cost += cost
        self.pace.rest(cost)


def _batches(blocks: int) -> Iterator[list[tuple[int, int]]]:
    """Yield the offsets and sizes of the requests for these blocks, a few at a time."""
    runs = _RUN.finditer(f"{blocks:b}"[::-1])
    while some := [(run.start() * BLOCK, len(run[0]) * BLOCK) for run in islice(runs, _AT_ONCE)]:
        yield some
