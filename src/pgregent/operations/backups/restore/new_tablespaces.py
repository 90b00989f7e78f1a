"""Keeps the tablespaces that a copy's recovery creates inside its data directory.

PostgreSQL replays CREATE TABLESPACE into the original location, where the cluster has its files,
and has no setting against that. But an empty location means a directory in pg_tblspc, so the record
is changed in the copy's own files. That WAL is never archived.
"""

import os
import struct
from collections.abc import Mapping
from pathlib import Path

from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.postgres.wal import layout
from pgregent.postgres.wal.intact_records import crc32c, intact_record

_CRC = slice(20, layout.RECORD_HEADER)
SETTINGS = {"allow_in_place_tablespaces": "on"}


def empty_location(files: Mapping[int, Path], size: int, lsn: int, location: bytes) -> None:
    """Change the record at `lsn` in `files`, by segment number. Raises Refused, OSError."""

    def read(at: int, count: int) -> bytes:
        with files[at // size].open("rb") as file:
            return os.pread(file.fileno(), count, at % size)

    record = bytearray(intact_record(read, lsn, size))
    if not record.endswith(location + b"\0"):
        at = format_lsn(lsn)
        raise Refused(f"could not read the CREATE TABLESPACE at {at}: choose an earlier target")
    record[-len(location) - 1] = 0
    record[_CRC] = struct.pack("=I", crc32c(bytes(record[_CRC.stop :] + record[: _CRC.start])))
    while record:
        room = layout.PAGE - lsn % layout.PAGE
        with open(os.open(files[lsn // size], os.O_WRONLY | os.O_NOFOLLOW), "wb") as file:
            file.seek(lsn % size)
            file.write(record[:room])
        record = record[room:]
        lsn = layout.record_start(lsn + room, size)
