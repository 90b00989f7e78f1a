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
from enum import IntEnum
from pathlib import Path
from typing import BinaryIO

from pgregent.utilities.atomic_files import create_file
from pgregent.warmup.cache.page_cache import opened

FILE = "cached-blocks"
RELATION_FILE = re.compile(r"(base|pg_tblspc/\d+/PG_\w+)/\d+/\d+(_fsm|_vm)?(\.\d+)?")
_HEADER = struct.Struct("<BBII")
_LARGEST_BITMAP = 1 << 20


class Damaged(Exception):
    def __str__(self) -> str:
        return "the map of cached blocks was damaged"


class Heat(IntEnum):
    """The order in which blocks are loaded."""

    SHARED_BUFFERS = 0
    LASTING = 1
    """Cached in two surveys in a row."""
    RECENT = 2
    """Perhaps only a backup, a vacuum or a sequential scan has read them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    heat: int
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


def records(file: BinaryIO) -> Iterator[Record]:
    file.seek(0)
    while header := file.read(_HEADER.size):
        heat, name_length, count, length = _HEADER.unpack(header.ljust(_HEADER.size))
        name = file.read(name_length).decode(errors="replace")
        if length > _LARGEST_BITMAP or not RELATION_FILE.fullmatch(name):
            raise Damaged
        yield Record(heat=heat, name=name, count=count, offset=file.tell(), length=length)
        file.seek(length, os.SEEK_CUR)


@contextmanager
def reading(path: Path) -> Generator[BinaryIO]:
    """A missing map is empty, and a damaged one is removed. Raises OSError, Damaged."""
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
    """Raises OSError."""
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
