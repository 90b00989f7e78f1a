"""Keeps the tablespaces that a copy's recovery creates inside its data directory.

PostgreSQL replays CREATE TABLESPACE into the original location, where the cluster has its files,
and has no setting against that. But an empty location means a directory in pg_tblspc, so the record
is changed in the copy's own pg_wal. That WAL is never archived.
"""

import os
import struct
from collections.abc import Mapping, Sequence
from pathlib import Path

from pgregent.adapters.postgres.wal import layout
from pgregent.adapters.postgres.wal.intact_records import crc32c, intact_record
from pgregent.backups.decisions.route import Segment
from pgregent.backups.restore.archive import Archive
from pgregent.backups.restore.wal_search import WalSearch
from pgregent.core.errors import Refused
from pgregent.utilities.wal_names import SEGMENT_NAME, format_lsn, segment_number

SETTINGS = {"allow_in_place_tablespaces": "on"}
_CRC = slice(20, layout.RECORD_HEADER)


async def redirect(
    wal_dir: Path, archive: Archive, segments: Sequence[Segment], search: WalSearch
) -> set[int]:
    """Put changed segments into `wal_dir`, and return their numbers: recovery must not fetch them.
    Raises Refused, Unavailable, OSError."""
    size = archive.segment_size
    archived = {segment.number: segment for segment in segments}
    names = sorted(filter(SEGMENT_NAME.fullmatch, os.listdir(wal_dir)))
    files = {segment_number(name, size): wal_dir / name for name in names}
    # The backup may contain segments that the archive lacks.
    own = {n: path for n, path in files.items() if n not in archived}
    changed: set[int] = set()
    for lsn, location in await search.new_tablespaces(segments, own):
        for number in {lsn // size, (lsn + layout.PAGE) // size} - changed:
            changed.add(number)
            if segment := archived.get(number):
                files[number] = wal_dir / segment.name[:24]
                files[number].unlink(missing_ok=True)
                await archive.fetch(segment, files[number])
        _empty_location(files, size, lsn, os.fsencode(location))
    return changed


def _empty_location(files: Mapping[int, Path], size: int, lsn: int, location: bytes) -> None:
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
