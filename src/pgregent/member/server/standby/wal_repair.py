"""Repairs a running standby's damaged WAL from another member's copy.

Recovery rereads the record at which it waits, so it continues without a restart, and the standby
keeps the WAL behind the damage. That may be the only copy of the last commits.
"""

import logging
import os
import shutil
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.core.types.register import Position
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.instance import Directories
from pgregent.postgres.queries import wal as wal_queries
from pgregent.postgres.wal.intact_records import Read, repairs
from pgregent.postgres.wal.layout import CHUNK, PAGE
from pgregent.postgres.wal.records import WalFiles
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import newest_segments, segment_in_history

MAX_REPAIR_BYTES = 32 << 20
"""How much WAL one repair compares."""
KEPT_FILES = 4
TIMEOUT = 5.0

log = logging.getLogger("pgregent")


async def repair(
    config: ServerConfig, files: FileRunner, source: Upstream, start: int, until: Position
) -> None:
    """Replace the damaged records from `start` on with intact ones of `source`, which is on
    `until.timeline` and has replayed the same WAL up to `until.lsn`. Raises Refused,
    Unavailable."""
    size = await files(segment_size, config.data_dir)
    first = start // PAGE * PAGE
    end = min(until.lsn, start + MAX_REPAIR_BYTES)
    fetched = bytearray()

    def theirs(lsn: int, length: int) -> bytes:
        return bytes(fetched[lsn - first : lsn - first + length]) if lsn >= first else b""

    async with config.remote_session(source) as conn:
        history = await wal_queries.history(conn, until.timeline)
        while (at := first + len(fetched)) < end:
            number, offset = divmod(at, size)
            length = min(CHUNK - offset % CHUNK, end - at)
            name = segment_in_history(history, until.timeline, number, size)
            part = await wal_queries.read_wal(conn, name, offset, length, timeout=TIMEOUT)
            if len(part) != length:
                raise Refused(f"{source.name} has removed WAL segment {name}")
            fetched += part
            if await files(_repair_records, config, theirs, start, at + length, size):
                return
    raise Refused(f"{source.name} has no intact copy of the WAL at {format_lsn(start)}")


def _repair_records(dirs: Directories, theirs: Read, start: int, end: int, size: int) -> bool:
    """Repair the records between `start` and `end`. Return False if the first is not repaired."""
    local = newest_segments(dirs.data_dir)
    if missing := [n for n in range(start // size, (end - 1) // size + 1) if n not in local]:
        raise Refused(f"the WAL segment at {format_lsn(missing[0] * size)} is missing")
    timeline = local[(end - 1) // size][0]
    with file_errors(f"could not repair the WAL in {dirs.data_dir / 'pg_wal'}"):
        with WalFiles(data_dir=dirs.data_dir, timeline=timeline, size=size) as ours:
            found = list(repairs(ours.read, theirs, start, end, size, rejected=True))
        with ExitStack() as cleanup:
            opened: dict[int, BinaryIO] = {}
            for lsn, intact in found:
                for number in range(lsn // size, (lsn + len(intact) - 1) // size + 1):
                    if number not in opened:
                        _keep(local[number][1], dirs.state_dir / "damaged-wal")
                        # In place, because walsenders may have the file open.
                        opened[number] = cleanup.enter_context(local[number][1].open("r+b"))
                    at = max(lsn, number * size)
                    opened[number].seek(at % size)
                    opened[number].write(intact[at - lsn : (number + 1) * size - lsn])
            for segment in opened.values():
                segment.flush()
                os.fsync(segment.fileno())
    return bool(found) and found[0][0] == start


def _keep(path: Path, folder: Path) -> None:
    """Copy the segment into `folder` before its first repair, and remove the oldest ones there."""
    kept = folder / path.name
    if kept.exists():
        return
    folder.mkdir(mode=0o700, exist_ok=True)
    for old in sorted(folder.iterdir(), reverse=True)[KEPT_FILES - 1 :]:
        old.unlink()
    shutil.copyfile(path, kept)
    log.warning("repairing WAL segment %s; the damaged file is kept as %s", path, kept)
