"""Where the last complete record of a standby's WAL ends."""

import sys
from pathlib import Path
from typing import BinaryIO

from pgregent.adapters.postgres.wal.segments import segment_name, segment_size

PAGE, SHORT_HEADER, LONG_HEADER = 8192, 24, 40
LEAST_RECORD = 24
"""The size of a record's header, and the least that its length can be."""
_ADDRESS_AT, _CONTINUED_AT = 8 if sys.byteorder == "little" else 12, 16
"""Where a page's header has the lower half of its own LSN, and how many bytes are left of a record
that began on an earlier page."""
_LAST_PAGES = 64


def whole_until(data_dir: Path, timeline: int, start: int, end: int, most: int) -> int:
    """Where the last record ends that was received completely. This reads from `start`, where a
    record begins. The WAL was received up to `end`, which may be within a record if the primary
    died while sending. Returns `end` if it is more than `most` records away, or if the files do not
    tell. Raises Refused."""
    size = segment_size(data_dir)
    with _Log(data_dir, timeline, size) as log:
        for _ in range(most):
            if start >= end:
                return end
            begin = _behind_header(start, size)
            length = log.length_at(begin)
            if length < LEAST_RECORD:
                # The server may have begun the next segment early, as pg_switch_wal() has it do.
                start += -start % size or size
                continue
            if (after := behind(begin, length, size)) > end:
                return start
            start = after
    return end


def surely_whole_until(data_dir: Path, timeline: int, end: int) -> int:
    """The end of a record that was received completely, if the WAL was received up to `end`. This
    reads only the last pages, however far replay is behind; 0 if they do not tell. Raises
    Refused."""
    size, last = segment_size(data_dir), (end - 1) // PAGE * PAGE
    with _Log(data_dir, timeline, size) as log:
        for page in range(last, max(0, last - _LAST_PAGES * PAGE), -PAGE):
            begin = _behind_header(page, size)
            if begin > end or log.length_at(page + _ADDRESS_AT) != page % (1 << 32):
                continue
            continued = log.length_at(page + _CONTINUED_AT)
            found, after = 0, behind(begin, continued, size)
            while after <= end:
                found = after if after != begin else 0
                start = _behind_header(after, size)
                if start >= end or (length := log.length_at(start)) < LEAST_RECORD:
                    break
                after = behind(start, length, size)
            if found:
                return found
    return 0


def end_of(data_dir: Path, timeline: int, begin: int, size: int) -> int:
    """Where the record ends, for recovery, that begins at `begin`. Only the record with which a
    server begins the next segment early is a header alone, and the rest of its segment counts."""
    with _Log(data_dir, timeline, size) as log:
        length = log.length_at(begin)
    end = behind(begin, length, size)
    return end + -end % size if length == LEAST_RECORD else end


def _behind_header(lsn: int, size: int) -> int:
    """Where the next record begins if the last one ended at `lsn`."""
    if lsn % size == 0:
        return lsn + LONG_HEADER
    return lsn + SHORT_HEADER if lsn % PAGE == 0 else lsn


def behind(begin: int, length: int, size: int) -> int:
    """Where a record of `length` bytes ends that begins at `begin`: records continue behind the
    headers of pages, and begin at multiples of 8. `size` is that of a segment."""
    at, left = begin, length + -length % 8
    while left > (room := PAGE - at % PAGE):
        left -= room
        at = _behind_header(at + room, size)
    return at + left


class _Log:
    """The segment files of a timeline, or of its parents where it has none."""

    def __init__(self, data_dir: Path, timeline: int, size: int) -> None:
        self._directory, self._timeline, self._size = data_dir / "pg_wal", timeline, size
        self._number, self._file = -1, None

    _file: BinaryIO | None

    def __enter__(self) -> "_Log":
        return self

    def __exit__(self, *_: object) -> None:
        if self._file is not None:
            self._file.close()

    def length_at(self, begin: int) -> int:
        """The 32-bit number there, as which a record begins with its length; 0 if no file tells."""
        number, offset = divmod(begin, self._size)
        if number != self._number:
            self.__exit__()
            self._number, self._file = number, self._open(number)
        if self._file is None:
            return 0
        self._file.seek(offset)
        return int.from_bytes(self._file.read(4), sys.byteorder)

    def _open(self, number: int) -> BinaryIO | None:
        """The file of the newest timeline that has this segment; None if there is none."""
        timelines = range(self._timeline, 0, -1)
        names = (self._directory / segment_name(t, number, self._size) for t in timelines)
        path = next((name for name in names if name.exists()), None)
        return None if path is None else open(path, "rb")
