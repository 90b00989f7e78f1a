"""Finds the WAL records that have initialized unlogged sequences."""

import io
import struct
import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from pgregent.postgres.wal import layout
from pgregent.postgres.wal.intact_records import Read, intact_record
from pgregent.postgres.wal.layout import PAGE, RECORD_HEADER, record_end, record_start

Locator = tuple[int, int, int]
"""A relation's tablespace, database and file number."""

_LOCATOR = struct.Struct("=III")
_MANAGER_AT = 17
_SEQUENCE_MANAGER = 15  # RM_SEQ_ID
_NEW_INIT_PAGE = b"\x00\x43\x00\x00"
"""The header of a record's first block, without data, with INIT_FORKNUM and BKPBLOCK_WILL_INIT."""
_LOCATOR_AT = RECORD_HEADER + len(_NEW_INIT_PAGE)
_LENGTH_MAX = 256


@dataclass(frozen=True, slots=True, kw_only=True)
class InitRecord:
    locator: Locator
    row: bytes
    end: int


def init_records(
    wal: Read, size: int, end: int, tablespaces: Collection[int], until: float
) -> Iterator[InitRecord]:
    """Yield the records before `end`, the newest first, until a segment is missing or the monotonic
    time `until` has come. Segments have `size` bytes."""
    # These eight bytes are aligned, so no page header splits them.
    marks = [_NEW_INIT_PAGE + struct.pack("=I", oid) for oid in tablespaces]
    for start in reversed(range(0, end, layout.CHUNK)):
        chunk = wal(start, min(layout.CHUNK, end - start))
        if not chunk or time.monotonic() > until:
            return
        pages = {start + at // PAGE * PAGE for mark in marks for at in _offsets(chunk, mark)}
        # A record's header may begin on the page before its mark.
        for page in sorted(pages | {page - PAGE for page in pages}, reverse=True):
            yield from reversed(list(_beginning_on(wal, size, page)))


def _offsets(chunk: bytes, mark: bytes) -> Iterator[int]:
    at = -1
    while (at := chunk.find(mark, at + 1)) >= 0:
        yield at


def _beginning_on(wal: Read, size: int, page: int) -> Iterator[InitRecord]:
    """Follow the page's records from the first, so that no user's data can pass for one."""
    header = layout.page_header(io.BytesIO(wal(page, layout.LONG_HEADER)), 0)
    if header.address != page:
        return
    begin = record_end(record_start(page, size), header.continued, size)
    while begin < page + PAGE:
        length = layout.record_length(io.BytesIO(wal(begin, 4)), 0)
        if not RECORD_HEADER <= length <= PAGE:
            return
        end = record_end(begin, length, size)
        if length <= _LENGTH_MAX and (found := _parse(intact_record(wal, begin, size), end)):
            yield found
        begin = end


def _parse(record: bytes, end: int) -> InitRecord | None:
    if record[RECORD_HEADER:_LOCATOR_AT] != _NEW_INIT_PAGE:
        return None
    if record[_MANAGER_AT] != _SEQUENCE_MANAGER:
        return None
    rest = _LOCATOR_AT + _LOCATOR.size
    locator = record[_LOCATOR_AT:rest]
    # The record's main data repeat the locator, and then have the row.
    row = record[rest:].partition(locator)[2]
    return InitRecord(locator=_LOCATOR.unpack(locator), row=row, end=end) if row else None
