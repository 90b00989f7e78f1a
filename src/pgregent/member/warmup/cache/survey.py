"""Writes the map of the blocks that the primary has in memory."""

import os
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from pgregent.member.warmup.cache.block_map import (
    RELATION_FILE,
    BlockRecord,
    records,
    unpack,
    write_record,
)
from pgregent.member.warmup.cache.decisions import Heat
from pgregent.member.warmup.cache.page_cache import FileSystems, cached_blocks, opened
from pgregent.member.warmup.pace import Pace

_FEW_BLOCKS = 256
"""So few are not compared with the last survey, which bounds the memory for many small tables."""


def write_map(
    data_dir: Path, buffers: Mapping[str, bytes], pace: Pace, *, old: BinaryIO, new: BinaryIO
) -> str:
    """Return a note if the survey cannot be complete. Raises OSError, Damaged, Interrupted."""
    earlier = defaultdict[str, list[BlockRecord]](list)
    for record in records(old):
        if record.count > _FEW_BLOCKS // 2:
            earlier[record.name].append(record)
        pace.rest()
    file_systems = FileSystems()
    for name in _relation_files(data_dir):
        with suppress(FileNotFoundError), opened(f"{data_dir}/{name}") as descriptor:
            blocks = cached_blocks(descriptor, file_systems.visible_blocks(descriptor, name))
            buffered = unpack(buffers[name]) if name in buffers else 0
            blocks &= ~buffered
            before = blocks if blocks.bit_count() <= _FEW_BLOCKS else 0
            for record in earlier.get(name, ()):
                before |= record.read_blocks(old)
            write_record(new, Heat.SHARED_BUFFERS, name, buffered)
            write_record(new, Heat.LASTING, name, blocks & before)
            write_record(new, Heat.RECENT, name, blocks & ~before)
        pace.rest()
    return file_systems.note


def _relation_files(data_dir: Path) -> Iterator[str]:
    major = (data_dir / "PG_VERSION").read_text().strip()
    for database in (*data_dir.glob("base/*"), *data_dir.glob(f"pg_tblspc/*/PG_{major}_*/*")):
        folder = str(database.relative_to(data_dir))
        if database.name.isdecimal():
            with suppress(FileNotFoundError), os.scandir(database) as entries:
                names = (f"{folder}/{entry.name}" for entry in entries)
                yield from filter(RELATION_FILE.fullmatch, names)
