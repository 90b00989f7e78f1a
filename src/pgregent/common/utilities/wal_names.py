"""Converts between LSNs, segment numbers and the names of WAL files. It does no I/O."""

import re

from pgregent.core.errors import Bug, Refused

SEGMENT_NAME = re.compile(r"[0-9A-F]{24}")
_LSN = re.compile(r"([0-9A-Fa-f]{1,8})/([0-9A-Fa-f]{1,8})")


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


def segment_name(timeline: int, number: int, size: int) -> str:
    """Return the file name of a segment of `size` bytes. Segments are numbered from 0."""
    high, low = divmod(number, (1 << 32) // size)
    return f"{timeline:08X}{high:08X}{low:08X}"


def segment_number(name: str, size: int) -> int:
    """Return the number of the segment file `name`, for segments of `size` bytes."""
    return int(name[8:16], 16) * ((1 << 32) // size) + int(name[16:24], 16)


def timeline_of(name: str) -> int:
    """Return the timeline in the name of a segment, a history file or an archive's directory."""
    return int(name[:8], 16)


def without_timeline(name: str) -> str:
    """Return the rest of a segment's name, which is equal on all timelines and sorts by LSN."""
    return name[8:]
