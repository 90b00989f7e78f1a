"""Converts between LSNs, segment numbers and file names."""

import os
import re
import struct
from pathlib import Path

from pgregent.adapters.postgres.wal.layout import SEGMENT_SIZES
from pgregent.core.errors import Bug, Refused
from pgregent.utilities.atomic_files import file_errors

SEGMENT_NAME = re.compile(r"[0-9A-F]{24}")
_LSN = re.compile(r"([0-9A-Fa-f]{1,8})/([0-9A-Fa-f]{1,8})")
_FLOAT_FORMAT = struct.pack("=d", 1234567.0)
"""A constant in the control file. Its offset depends on the version; what follows it does not."""
_SIZES = struct.Struct("=12xI")
"""What follows it: blcksz, relseg_size, xlog_blcksz and xlog_seg_size."""


def segment_size(data_dir: Path) -> int:
    """Return the cluster's WAL segment size in bytes. Cheap, and safe while a server writes the
    control file, because this field never changes. Raises Refused."""
    path = data_dir / "global" / "pg_control"
    with file_errors(f"could not read {path}"):
        sizes = path.read_bytes().partition(_FLOAT_FORMAT)[2]
    size: int = _SIZES.unpack_from(sizes)[0] if len(sizes) >= _SIZES.size else 0
    if size not in SEGMENT_SIZES:
        raise Refused(
            f"{path} has no WAL segment size: it is damaged or not of PostgreSQL 14 to 18",
            "bad_control_file",
        )
    return size


def parse_lsn(text: str) -> int:
    """Return the byte position for "X/Y". Raises Refused."""
    found = _LSN.fullmatch(text)
    if found is None:
        raise Refused(f"{text!r} is not an LSN; expected two hexadecimal numbers like 0/3000148")
    return (int(found[1], 16) << 32) | int(found[2], 16)


def format_lsn(lsn: int) -> str:
    """Format the byte position `lsn` (0..2**64-1) as PostgreSQL does."""
    if not 0 <= lsn < 1 << 64:
        raise Bug(f"LSN {lsn}")
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"


def file_names(directory: Path) -> list[str]:
    with file_errors(f"could not list {directory}"):
        return os.listdir(directory)


def segment_name(timeline: int, number: int, size: int) -> str:
    """Return the file name of a segment of `size` bytes. Segments are numbered from 0."""
    high, low = divmod(number, (1 << 32) // size)
    return f"{timeline:08X}{high:08X}{low:08X}"


def segment_number(name: str, size: int) -> int:
    """Return the number of the segment file `name`, for segments of `size` bytes."""
    return int(name[8:16], 16) * ((1 << 32) // size) + int(name[16:24], 16)
