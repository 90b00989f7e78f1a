"""Repairs a running standby's damaged WAL from another member's copy.

Recovery rereads the record at which it waits, so it continues without a restart, and the standby
keeps the WAL behind the damage. That may be the only copy of the last commits.
"""

import logging
import os
import shutil
from pathlib import Path

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.atomic_files import FileRunner, file_errors
from pgregent.adapters.postgres.queries import wal as wal_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal.layout import CHUNK
from pgregent.adapters.postgres.wal.segments import format_lsn, segment_size
from pgregent.adapters.postgres.wal.timelines import newest_segments, segment_in_history
from pgregent.core.errors import Refused
from pgregent.core.types import Position
from pgregent.ports.postgres import Upstream

MAX_BYTES = 32 << 20
"""How much WAL one repair compares."""
KEPT_FILES = 4
TIMEOUT = 5.0

log = logging.getLogger("pgregent")


async def repair(
    config: ServerConfig, files: FileRunner, source: Upstream, start: int, until: Position
) -> None:
    """Make the WAL from `start` on equal to that of `source`, which is on `until.timeline` and has
    replayed the same WAL up to `until.lsn`. Raises Refused, Unavailable."""
    size = await files(segment_size, config.data_dir)
    local = await files(newest_segments, config.data_dir)
    at, end, repaired = start, min(until.lsn, start + MAX_BYTES), False
    server = sql.Server(source.host, source.port)
    async with sql.session(server, config.remote_role, timeout=TIMEOUT) as conn:
        history = await wal_queries.history(conn, until.timeline)
        while at < end:
            number, offset = divmod(at, size)
            length = min(CHUNK - offset % CHUNK, end - at)
            name = segment_in_history(history, until.timeline, number, size)
            intact = await wal_queries.read_wal(conn, name, offset, length, timeout=TIMEOUT)
            if len(intact) != length or number not in local:
                raise Refused(f"WAL segment {name} is missing on {source.name} or on this member")
            differed = await files(_overwrite, config, local[number][1], offset, intact)
            if repaired and not differed:
                return
            at, repaired = at + length, repaired or differed
    if not repaired:
        raise Refused(f"{source.name} has the same WAL at {format_lsn(start)}")


def _overwrite(config: ServerConfig, path: Path, offset: int, intact: bytes) -> bool:
    """Write `intact` into the segment, in place because walsenders may have it open. Return False
    if it was there already."""
    with file_errors(f"could not repair {path}"), open(path, "r+b") as segment:
        segment.seek(offset)
        if segment.read(len(intact)) == intact:
            return False
        _keep(path, config.state_dir / "damaged-wal")
        segment.seek(offset)
        segment.write(intact)
        segment.flush()
        os.fsync(segment.fileno())
    return True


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
