"""Finds the end of WAL of a standby that does not accept connections.

A standby accepts connections once it knows which transactions are running. If one with more than 64
subtransactions was open at the last checkpoint, only WAL from a primary shows that it has ended.
The end of WAL is then read from the files.
"""

import asyncio
import contextlib
import logging
import re
import shutil
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.wal_names import segment_name, segment_number
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Unavailable
from pgregent.core.types.register import Position
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs import tools
from pgregent.postgres.programs.installation import spawn
from pgregent.postgres.system.postmaster import children_titled
from pgregent.postgres.wal import torn_record
from pgregent.postgres.wal.control_file import ControlData
from pgregent.postgres.wal.records import end_for_recovery
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.timelines import wal_timeline_at

log = logging.getLogger("pgregent")

CHECK_INTERVAL = 1.0
"""Seconds between checks whether a standby has replayed all WAL but still rejects connections."""
PAUSES = Backoff(first=5.0, limit=60.0)
"""Before the WAL is read again after a failure."""
SHORT_TAIL = 128 << 10
LONG_TAIL = 16 << 20
"""Of WAL that is known to be complete, only the short tail is read. If no record begins there, as
after pg_switch_wal(), it is read from the last multiple of the long one."""
_OPEN_SEGMENT = re.compile(rb"/([0-9A-F]{24}|RECOVERYXLOG)$", re.MULTILINE)
"""Matches a segment among a process's open files; pg_wal may be a link to another directory."""
_STARTUP_TITLE = re.compile(rb"startup (?:recovering|waiting for) ([0-9A-F]{24})")
"""The title of the startup process once it reads WAL: "postgres: n1: startup recovering 0000…"."""


async def record_end_of_wal(instance: Instance, observer: Observer) -> None:
    """After a short wait, check whether the starting server has replayed all its WAL. If so, record
    the end of WAL in `observer`. Raises Refused, Unavailable."""
    postmaster = observer.postmaster
    restored_at = observer.restored_at
    await asyncio.sleep(CHECK_INTERVAL)
    if postmaster is None or postmaster != observer.postmaster:
        return
    if not await asyncio.to_thread(_is_waiting_without_upstream, instance, postmaster):
        return
    end = await read_end_of_wal(instance)
    is_same = (postmaster, restored_at) == (observer.postmaster, observer.restored_at)
    if is_same and not instance.passfile.exists():
        observer.starting_wal_end = end


def _is_waiting_without_upstream(dirs: Directories, postmaster: int) -> bool:
    """True if this is a standby that waits for WAL and has no upstream."""
    receives = dirs.passfile.exists()
    standby = (dirs.data_dir / "standby.signal").exists()
    return standby and not receives and awaited_segment(dirs, postmaster) is not None


def awaited_segment(dirs: Directories, postmaster: int) -> int | None:
    """Return the number of the segment that recovery waits for; None while it has a segment open,
    which means that it is reading. Raises Refused."""
    for pid, cmdline in children_titled(postmaster, b"postgres: ").items():
        if title := _STARTUP_TITLE.search(cmdline):
            with contextlib.suppress(OSError):
                # In a container, root may not see what other users' processes have open.
                listing = spawn(["ls", "-l", f"/proc/{pid}/fd"], dirs.owner)
                files = listing.communicate()[0]
                waits = listing.returncode == 0 and not _OPEN_SEGMENT.search(files)
                size = segment_size(dirs.data_dir)
                return segment_number(title[1].decode(), size) if waits else None
    return None


async def read_end_of_wal(instance: Instance, flushed: int = 0) -> Position:
    """Return where recovery will find the end of WAL. Reads all WAL since the last checkpoint,
    which may take minutes, or only the part after `flushed`, up to which WAL is known to be
    complete. Call this only while nothing writes WAL. Raises Refused, Unavailable."""
    control = await asyncio.to_thread(instance.control_data)
    start = max(control.redo_lsn, (flushed - 1) // LONG_TAIL * LONG_TAIL)
    if flushed - SHORT_TAIL > start:
        with contextlib.suppress(Unavailable):
            return await _read_from(instance, control, flushed - SHORT_TAIL)
    return await _read_from(instance, control, start)


async def _read_from(instance: Instance, control: ControlData, start: int) -> Position:
    folder = instance.state_dir / "log"
    size = control.wal_segment_size
    try:
        last = await asyncio.to_thread(_link_segments, instance.data_dir, folder, start, size)
        begin = await tools.last_record(instance.bin_dir, folder, start, last, size)
        end = end_for_recovery(folder, 1, begin, size)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return Position(wal_timeline_at(instance.data_dir, end) or control.timeline, end)


def _link_segments(data_dir: Path, folder: Path, start: int, size: int) -> int:
    """Fill `folder` with links to the segments that recovery reads from `start` on. They are named
    as timeline 1, because pg_waldump reads a single timeline. Add a segment of zeros, without which
    it would not report the last record, and return that segment's number. Raises Refused."""
    directory = folder / "pg_wal"
    with file_errors(f"could not link WAL into {directory}"):
        shutil.rmtree(folder, ignore_errors=True)
        directory.mkdir(parents=True)
        segments = torn_record.readable_segments(data_dir, start)
        for number, path in segments.items():
            (directory / segment_name(1, number, size)).symlink_to(path.absolute())
        last = max(segments, default=0) + 1
        with open(directory / segment_name(1, last, size), "wb") as zeros:
            zeros.truncate(size)
    return last
