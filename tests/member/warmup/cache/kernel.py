"""A page cache that evicts its oldest blocks, for the sparse files of a data directory."""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path

import pytest

from pgregent.member.warmup.cache import block_map, page_cache, survey
from pgregent.member.warmup.cache.decisions import Heat
from pgregent.member.warmup.cache.page_cache import BLOCK

Listed = tuple[Heat, str, Iterable[int]]


class Kernel:
    def __init__(self, data_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.data_dir = data_dir
        self.map_path = data_dir / block_map.FILE
        self.capacity = 1 << 30
        """In blocks."""
        self.disk_reads = 0
        self.active: set[tuple[int, int]] = set()
        self._cached: dict[tuple[int, int], None] = {}
        """Each inode and block, the oldest first."""
        data_dir.mkdir(exist_ok=True)
        (data_dir / "PG_VERSION").write_text("15\n")
        monkeypatch.setattr(page_cache, "cached_blocks", self._cached_blocks)
        monkeypatch.setattr(survey, "cached_blocks", self._cached_blocks)
        monkeypatch.setattr(page_cache, "read", self._read)
        monkeypatch.setattr(page_cache.FileSystems, "visible_blocks", _size_in_blocks)

    def create(self, name: str, blocks: int, cached: Iterable[int] = ()) -> None:
        (path := self.data_dir / name).parent.mkdir(parents=True, exist_ok=True)
        path.touch()
        os.truncate(path, blocks * BLOCK)
        self.touch(name, cached)

    def touch(self, name: str, blocks: Iterable[int]) -> None:
        inode = (self.data_dir / name).stat().st_ino
        for block in blocks:
            self._touch((inode, block))

    def cached(self, name: str) -> set[int]:
        inode = (self.data_dir / name).stat().st_ino
        return {block for owner, block in self._cached if owner == inode}

    def drop_all(self) -> None:
        self._cached.clear()

    def _touch(self, page: tuple[int, int]) -> None:
        self._cached.pop(page, None)
        self._cached[page] = None
        if len(self._cached) > self.capacity:
            del self._cached[next(iter(self._cached))]

    def _cached_blocks(self, descriptor: int, count: int) -> int:
        inode = os.fstat(descriptor).st_ino
        return bits(block for block in range(count) if (inode, block) in self._cached)

    def _read(self, descriptor: int, requests: Sequence[tuple[int, int]], activates: bool) -> None:
        inode = os.fstat(descriptor).st_ino
        for offset, size in requests:
            for block in range(offset // BLOCK, (offset + size) // BLOCK):
                self.disk_reads += (inode, block) not in self._cached
                self._touch((inode, block))
                if activates:
                    self.active.add((inode, block))


def _size_in_blocks(_: object, descriptor: int, name: str) -> int:
    return os.fstat(descriptor).st_size // BLOCK


def bits(blocks: Iterable[int]) -> int:
    return sum(1 << block for block in blocks)


def save_map(path: Path, *listed: Listed) -> None:
    with block_map.replacing(path) as file:
        for heat, name, blocks in listed:
            block_map.write_record(file, heat, name, bits(blocks))


def read_map(path: Path) -> dict[tuple[Heat, str], int]:
    with block_map.reading(path) as file:
        return {(one.heat, one.name): one.read_blocks(file) for one in block_map.records(file)}
