"""Finds where the log ends of a standby that lets nobody in.

PostgreSQL opens a standby once it knows which transactions are running. If one with more than 64
subtransactions was open at the last checkpoint, only WAL of a primary tells that it has ended. So
the end of the log is looked up in the WAL itself.
"""

import asyncio
import contextlib
import logging
import re
import shutil
from pathlib import Path

from pgregent.adapters.postgres.monitor.observer import Observer
from pgregent.adapters.postgres.postmaster import children_titled
from pgregent.adapters.postgres.process import tools
from pgregent.adapters.postgres.process.installation import spawn
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal import torn_record
from pgregent.adapters.postgres.wal.control_file import controldata
from pgregent.adapters.postgres.wal.records import end_of
from pgregent.adapters.postgres.wal.segments import (
    file_errors,
    segment_name,
    segment_number,
    segment_size,
)
from pgregent.adapters.postgres.wal.timelines import wal_timeline_at
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types import Position

log = logging.getLogger("pgregent")

LOOK_EVERY = 1.0
"""Seconds between looks whether a standby has read its log and stays closed."""
RETRY_AFTER = 30.0
"""Seconds before the log is read once more if that failed."""
TAIL_BYTES = 16 << 20
"""A log that is known to be whole is read from the last multiple of this on. A record nearly always
begins behind that."""
_OPEN = re.compile(rb"/([0-9A-F]{24}|RECOVERYXLOG)$", re.MULTILINE)
"""A segment among the files that a process has open; pg_wal may be a link to another directory."""
_RECOVERS = re.compile(rb"startup (?:recovering|waiting for) ([0-9A-F]{24})")
"""The title of the startup process once it reads WAL: "postgres: n1: startup recovering 0000…"."""


async def note_end(config: ServerConfig, observer: Observer) -> None:
    """Look in a moment whether the server that starts now has read its log, and if so, note in
    `observer` where that ends."""
    postmaster = observer.postmaster
    await asyncio.sleep(LOOK_EVERY)
    if postmaster is None or postmaster != observer.postmaster:
        return
    try:
        if not await asyncio.to_thread(_stays_closed, config, postmaster):
            return
        end = await log_end(config)
    except (Refused, Unavailable) as error:
        log.warning("cannot tell where the log ends of a standby that does not open: %s", error)
        await asyncio.sleep(RETRY_AFTER)
        return
    if postmaster == observer.postmaster:
        observer.unopened = end


def _stays_closed(config: ServerConfig, postmaster: int) -> bool:
    """Whether this is a standby that waits for WAL and has nowhere to get it from."""
    receives = config.passfile.exists()
    standby = (config.data_dir / "standby.signal").exists()
    return standby and not receives and awaited(config, postmaster) is not None


def awaited(config: ServerConfig, postmaster: int) -> int | None:
    """The number of the segment for which recovery waits; None if it reads one: it has a segment
    open while it does. Raises Refused."""
    for pid in children_titled(postmaster, b"postgres: "):
        with contextlib.suppress(OSError):
            if title := _RECOVERS.search(Path(f"/proc/{pid}/cmdline").read_bytes()):
                # In a container, root may not see what other users' processes have open.
                listing = spawn(["ls", "-l", f"/proc/{pid}/fd"], config.owner)
                files = listing.communicate()[0]
                waits = listing.returncode == 0 and not _OPEN.search(files)
                size = segment_size(config.data_dir)
                return segment_number(title[1].decode(), size) if waits else None
    return None


async def log_end(config: ServerConfig, flushed: int = 0) -> Position:
    """Where recovery will find the end of the log. Reads all WAL since the last checkpoint, which
    may take minutes, or only the end behind `flushed`, up to which the log is known to be whole.
    Call this only while nothing writes WAL. Raises Refused, Unavailable."""
    control = await asyncio.to_thread(controldata, config.bin_dir, config.data_dir)
    folder, size = config.state_dir / "log", control.wal_segment_size
    start = max(control.redo_lsn, (flushed - 1) // TAIL_BYTES * TAIL_BYTES)
    try:
        last = await asyncio.to_thread(_link, config.data_dir, folder, start, size)
        begin = await tools.last_record(config.bin_dir, folder, start, last, size)
        end = end_of(folder, 1, begin, size)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return Position(wal_timeline_at(config.data_dir, end) or control.timeline, end)


def _link(data_dir: Path, folder: Path, start: int, size: int) -> int:
    """Make a `folder` of links to the segments that recovery reads from `start` on; returns the
    number of the last one. All have names of timeline 1, since pg_waldump reads a single timeline.
    Zeros follow them: without another segment, it would not name the last record. Raises Refused.
    """
    directory = folder / "pg_wal"
    with file_errors(f"cannot link WAL into {directory}"):
        shutil.rmtree(folder, ignore_errors=True)
        directory.mkdir(parents=True)
        segments = torn_record.readable_segments(data_dir, start)
        for number, path in segments.items():
            (directory / segment_name(1, number, size)).symlink_to(path.absolute())
        last = max(segments, default=0) + 1
        with open(directory / segment_name(1, last, size), "wb") as zeros:
            zeros.truncate(size)
    return last
