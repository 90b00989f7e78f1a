"""The file that lists the primary's cached blocks. Its modification time is its version.

Each record is a header, a relation file's name, and a compressed bitmap. Members of other releases
fetch the file, so another format needs another name and another request.
"""

import os
import re
import struct
import zlib
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from pgregent.common.utilities.atomic_files import create_file
from pgregent.core.errors import Refused
from pgregent.member.warmup.cache.decisions import Heat
from pgregent.member.warmup.cache.page_cache import opened

FILE = "cached-blocks"
RELATION_FILE = re.compile(r"(base|pg_tblspc/\d+/PG_\w+)/\d+/\d+(_fsm|_vm)?(\.\d+)?")
_HEADER = struct.Struct("<BBII")
_LARGEST_BITMAP = 1 << 20
_HEATS = {heat.value: heat for heat in Heat}
_LARGE = 128 << 10
"""The bytes of a map of about 4,000 files, or of 10 GB of scattered blocks."""


class Damaged(Refused):
    def __init__(self) -> None:
        super().__init__("the map of cached blocks was damaged")


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockRecord:
    heat: Heat
    name: str
    count: int
    offset: int
    length: int

    def read_blocks(self, file: BinaryIO) -> int:
        return unpack(os.pread(file.fileno(), self.length, self.offset))


def pack(blocks: int) -> bytes:
    bitmap = blocks.to_bytes(blocks.bit_length() // 8 + 1, "little")
    compressor = zlib.compressobj(wbits=9, memLevel=5, strategy=zlib.Z_RLE)
    return compressor.compress(bitmap) + compressor.flush()


def unpack(packed: bytes) -> int:
    try:
        return int.from_bytes(zlib.decompressobj().decompress(packed, _LARGEST_BITMAP), "little")
    except zlib.error:
        raise Damaged from None


def write_record(file: BinaryIO, heat: Heat, name: str, blocks: int) -> None:
    if blocks:
        packed = pack(blocks)
        header = _HEADER.pack(heat, len(name), blocks.bit_count(), len(packed))
        file.write(header + name.encode() + packed)


def records(file: BinaryIO) -> Iterator[BlockRecord]:
    offset = file.seek(0)
    while header := file.read(_HEADER.size):
        heat, name_length, count, length = _HEADER.unpack(header.ljust(_HEADER.size))
        name = file.read(name_length).decode(errors="replace")
        if heat not in _HEATS or length > _LARGEST_BITMAP or not RELATION_FILE.fullmatch(name):
            raise Damaged
        offset += _HEADER.size + name_length
        yield BlockRecord(heat=_HEATS[heat], name=name, count=count, offset=offset, length=length)
        offset = file.seek(offset + length)


def is_large(path: Path) -> bool:
    """True if a switchover has no time to examine every file of this map. Raises OSError."""
    return path.exists() and path.stat().st_size > _LARGE


@contextmanager
def reading(path: Path) -> Generator[BinaryIO]:
    """Open the map; a missing one is empty. Raises OSError, and Damaged after removing it."""
    try:
        with (
            opened(path if path.exists() else os.devnull) as descriptor,
            open(descriptor, "rb", closefd=False) as file,
        ):
            yield file
    except Damaged:
        path.unlink(missing_ok=True)
        raise


@contextmanager
def replacing(path: Path) -> Generator[BinaryIO]:
    """Yield a new file, which then replaces the map atomically. Raises OSError."""
    new = path.with_suffix(".new")
    new.unlink(missing_ok=True)
    try:
        with create_file(new, None) as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        new.replace(path)
    finally:
        new.unlink(missing_ok=True)
