"""The on-disk format of WAL: page headers, record headers and record boundaries.

`pgregent wal-archive` imports this module once per segment, so its imports must stay cheap.
Functions that take a file move its position, and raise OSError.
"""

import os
import struct
from typing import BinaryIO, NamedTuple

from pgregent.common.utilities.wal_names import segment_number
from pgregent.core.errors import Refused

PAGE = 8192
SHORT_HEADER = 24
LONG_HEADER = 40
RECORD_HEADER = 24
SEGMENT_SIZES = frozenset(1 << bits for bits in range(20, 31))
MAX_RECORD = 1 << 30
CHUNK = 1 << 20
"""Bytes to read or write at once: a segment can be 1 GB."""
CHECKPOINT_REDO = struct.Struct("=26xQ")
"""The redo location in a checkpoint record, after the record header and the data header."""
_PAGE_HEADER = struct.Struct("=2xHIQI4xQI4x")  # XLogLongPageHeaderData
_FIRST_IS_CONTRECORD = 1
_IS_LONG_HEADER = 2
_RECORD = struct.Struct("=I12xBB6x")  # XLogRecord: length, xl_info, resource manager
_SWITCH = (RECORD_HEADER, 0x40, 0)


class PageHeader(NamedTuple):
    """`address` is the page's own LSN once it is written; before that, 0 or an LSN of recycled WAL.
    `continued` is the remaining length of a record that began on an earlier page."""

    address: int
    continued: int
    system_id: int  # This and `segment_size` are 0 except on the first page of a segment.
    segment_size: int
    timeline: int


def page_header(file: BinaryIO, offset: int) -> PageHeader:
    """Return the header of the page at `offset`; all zeros past the end of the file."""
    flags, timeline, address, continued, system_id, size = _unpack(_PAGE_HEADER, file, offset)
    is_long = flags & _IS_LONG_HEADER
    continued = continued if flags & _FIRST_IS_CONTRECORD else 0
    return PageHeader(
        address=address,
        continued=continued,
        system_id=system_id if is_long else 0,
        segment_size=size if is_long else 0,
        timeline=timeline,
    )


def record_length(file: BinaryIO, offset: int) -> int:
    """Return the length of the record at `offset`; less than RECORD_HEADER if there is none."""
    return _unpack(_RECORD, file, offset)[0]


def _unpack(fields: struct.Struct, file: BinaryIO, offset: int) -> tuple[int, ...]:
    file.seek(offset)
    return fields.unpack(file.read(fields.size).ljust(fields.size, b"\0"))


def record_start(lsn: int, size: int) -> int:
    """Return where the next record begins if the last one ends at `lsn`."""
    if lsn % size == 0:
        return lsn + LONG_HEADER
    return lsn + SHORT_HEADER if lsn % PAGE == 0 else lsn


def record_end(begin: int, length: int, size: int) -> int:
    """Return where a record of `length` bytes at `begin` ends, in segments of `size` bytes. Records
    continue after page headers, and are padded to multiples of 8."""
    at = begin
    left = length + -length % 8
    while left > (room := PAGE - at % PAGE):
        left -= room
        at = record_start(at + room, size)
    return at + left


def written_until(file: BinaryIO, end: int) -> int:
    """Return the offset after the last nonzero byte before `end`."""
    for start in reversed(range(0, end, CHUNK)):
        file.seek(start)
        if written := len(file.read(min(CHUNK, end - start)).rstrip(b"\0")):
            return start + written
    return 0


def used_length(file: BinaryIO, length: int) -> int:
    """Return the end of the switch record if only zeros follow it, else the file's `length`."""
    end = -(-written_until(file, length) // 8) * 8
    fits = RECORD_HEADER <= end <= length
    return end if fits and _unpack(_RECORD, file, end - RECORD_HEADER) == _SWITCH else length


def common_length(one: BinaryIO, other: BinaryIO) -> int:
    """Return the number of bytes at the start of both files that are equal."""
    one.seek(0)
    other.seek(0)
    same = 0
    while (a := one.read(CHUNK)) == (b := other.read(CHUNK)) and a:
        same += len(a)
    pairs = enumerate(zip(a, b, strict=False))
    return same + next((i for i, (x, y) in pairs if x != y), min(len(a), len(b)))


def check_segment(file: BinaryIO, name: str, system_id: int | None) -> PageHeader:
    """Return the first page header. Raises Refused unless `file` is the complete segment `name` of
    the cluster `system_id` (None: any cluster). In an unknown layout, the size and the address
    would be wrong. The magic number is not checked: a new one must not stop archiving."""
    header = page_header(file, 0)
    length = os.fstat(file.fileno()).st_size
    size = header.segment_size
    if length >= LONG_HEADER and (size not in SEGMENT_SIZES or not header.system_id):
        raise Refused(
            f"{file.name} does not begin with the header of a WAL segment; check whether it is "
            "compressed, overwritten, or from a machine with another byte order",
            "bad_segment",
        )
    if length >= LONG_HEADER and system_id not in (None, header.system_id):
        raise Refused(
            f"{file.name} belongs to another cluster: it has system identifier {header.system_id}, "
            f"expected {system_id}; find out what put it there",
            "other_cluster",
        )
    if length < LONG_HEADER or length != size:
        raise Refused(
            f"{file.name} has {length} bytes, expected {size or 'a WAL segment'}: an interrupted "
            "copy; move it away, and archive it again from a server that has the complete file"
        )
    if header.address != (start := segment_number(name, size) * size):
        raise Refused(
            f"{file.name} contains WAL from byte {header.address}, but segment {name} starts at "
            f"byte {start}: the file was renamed or recycled; move it away"
        )
    return header
