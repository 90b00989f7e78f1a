"""Finds the end of the last complete record in a standby's WAL."""

import io
from pathlib import Path
from typing import BinaryIO

from pgregent.common.utilities.wal_names import segment_name
from pgregent.postgres.wal import layout
from pgregent.postgres.wal.layout import PAGE, RECORD_HEADER, record_end, record_start
from pgregent.postgres.wal.segments import segment_size

_LAST_PAGES = 64
_KIND_OFFSET = 16
"""Where a record's header has xl_info and the resource manager."""
_SHUTDOWN_CHECKPOINT = b"\0\0"


def is_record_end(received: int) -> bool:
    """True if a record certainly ends where the received WAL ends: a primary flushes and sends
    parts of a record only up to a page boundary.

    So damage in WAL that ends at a page boundary can look like an incomplete record. If such a
    standby restarts before it is elected, the loss can stay undetected (docs/safety.md)."""
    return received % PAGE > layout.LONG_HEADER


def has_complete_record(data_dir: Path, timeline: int, start: int, end: int) -> bool:
    """True if the WAL from the record at `start` to `end`, the end of received WAL, is more than a
    torn record, or the zeros that have replaced one. Any of it may be damaged. Raises Refused."""
    size = segment_size(data_dir)
    begin = record_start(start, size)
    if begin >= end:
        return False
    if is_record_end(end) or recent_record_end(data_dir, timeline, end) > start:
        return True
    with WalFiles(data_dir=data_dir, timeline=timeline, size=size) as wal:
        if length := wal.length_at(begin):
            return length > layout.MAX_RECORD or record_end(begin, length, size) <= end
        file, offset = wal.locate(begin)
        return layout.written_until(file, min(size, offset + end - begin)) > offset


def last_complete_record_end(
    data_dir: Path, timeline: int, start: int, end: int, max_records: int
) -> int:
    """Return the end of the last completely received record, scanning from the record at `start`.
    WAL was received up to `end`, which is inside a record if the primary died while sending it.
    Return `end` if it is more than `max_records` away, or the files are missing. Raises Refused."""
    size = segment_size(data_dir)
    with WalFiles(data_dir=data_dir, timeline=timeline, size=size) as wal:
        for _ in range(max_records):
            if start >= end:
                return end
            begin = record_start(start, size)
            length = wal.length_at(begin)
            if length > layout.MAX_RECORD:
                return end  # Damaged. The standby has confirmed what follows.
            if length < RECORD_HEADER:
                # The server may have switched segments early, as after pg_switch_wal().
                start += -start % size or size
                continue
            if (after := record_end(begin, length, size)) > end:
                return start
            start = after
    return end


def recent_record_end(data_dir: Path, timeline: int, end: int) -> int:
    """Return the end of some complete record shortly before `end`, the end of received WAL; 0 if
    none is found. Reads only the last pages, however far replay lags. Raises Refused."""
    size = segment_size(data_dir)
    last = (end - 1) // PAGE * PAGE
    with WalFiles(data_dir=data_dir, timeline=timeline, size=size) as wal:
        for page in range(last, max(0, last - _LAST_PAGES * PAGE), -PAGE):
            begin = record_start(page, size)
            header = layout.page_header(*wal.locate(page))
            if begin > end or header.address != page:
                continue
            after = record_end(begin, header.continued, size)
            found = 0
            while after <= end:
                found = after if after != begin else 0
                start = record_start(after, size)
                if start >= end or (length := wal.length_at(start)) < RECORD_HEADER:
                    break
                after = record_end(start, length, size)
            if found:
                return found
    return 0


def shutdown_checkpoint_before(data_dir: Path, timeline: int, end: int) -> int:
    """Return where the record that ends at `end` begins, if it is a shutdown checkpoint; else 0.
    That record is short, so it begins on one of the last two pages. Raises Refused."""
    size = segment_size(data_dir)
    last = (end - 1) // PAGE * PAGE
    with WalFiles(data_dir=data_dir, timeline=timeline, size=size) as wal:
        for page in (last, last - PAGE):
            header = layout.page_header(*wal.locate(page))
            after = record_end(record_start(page, size), header.continued, size)
            while header.address == page and (begin := record_start(after, size)) < end:
                if (length := wal.length_at(begin)) < RECORD_HEADER:
                    break
                after = record_end(begin, min(length, size), size)
                kind_at = record_start(record_end(begin, _KIND_OFFSET, size), size)
                if after == end and wal.read(kind_at, 2) == _SHUTDOWN_CHECKPOINT:
                    return begin
    return 0


def end_for_recovery(data_dir: Path, timeline: int, begin: int, size: int) -> int:
    """Return where recovery continues after the record at `begin`. Only a switch record consists of
    just a header, and it extends to the end of its segment."""
    with WalFiles(data_dir=data_dir, timeline=timeline, size=size) as wal:
        length = wal.length_at(begin)
    end = record_end(begin, length, size)
    return end + -end % size if length == RECORD_HEADER else end


class WalFiles:
    """The segment files of a timeline, falling back to those of its parents."""

    def __init__(self, *, data_dir: Path, timeline: int, size: int) -> None:
        self._directory = data_dir / "pg_wal"
        self._timeline = timeline
        self._size = size
        self._number = -1
        self._file: BinaryIO = io.BytesIO()

    def __enter__(self) -> WalFiles:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def read(self, lsn: int, length: int) -> bytes:
        """Return `length` bytes from `lsn` on; fewer if a file is missing."""
        data = b""
        while len(data) < length:
            file, offset = self.locate(lsn + len(data))
            file.seek(offset)
            if not (part := file.read(length - len(data))):
                break
            data += part
        return data

    def length_at(self, lsn: int) -> int:
        return layout.record_length(*self.locate(lsn))

    def locate(self, lsn: int) -> tuple[BinaryIO, int]:
        """Return the newest file that contains `lsn` (empty if there is none), and the offset."""
        number, offset = divmod(lsn, self._size)
        if number != self._number:
            self._file.close()
            timelines = range(self._timeline, 0, -1)
            paths = (self._directory / segment_name(t, number, self._size) for t in timelines)
            path = next((path for path in paths if path.exists()), None)
            self._file = path.open("rb") if path else io.BytesIO()
            self._number = number
        return self._file, offset
