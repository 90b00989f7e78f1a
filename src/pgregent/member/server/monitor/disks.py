"""Checks that the server's disks complete writes and have free space."""

import errno
import os
import tempfile
import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from pgregent.common.ports.postgres import DISK_PROBE_EVERY
from pgregent.core.errors import Refused
from pgregent.core.types.observation import Fault, Postgres, Problem
from pgregent.member.server.monitor.tablespace_disks import TablespaceDisks
from pgregent.postgres.instance import Directories
from pgregent.postgres.wal.segments import SEGMENT_SIZES, segment_size

MIN_FREE_BYTES = 32 << 20
"""The minimum free space for a start or a promotion, each of which writes a new WAL segment."""
_NO_ANSWER = "no response"
WAL_IDLE_AFTER = 0.4
WRITE_EVERY = DISK_PROBE_EVERY
"""A test write is made once WAL has not advanced for WAL_IDLE_AFTER seconds, and then every
WRITE_EVERY seconds. Advancing WAL already shows that the disk works, however slowly."""


def full_disk_message(data_dir: Path, *others: Path) -> str:
    """Return a message about the first directory whose disk is full; empty if there is none."""
    for directory in (data_dir, *others):
        try:
            found = os.statvfs(directory)
        except OSError:
            continue
        if found.f_blocks and not _is_enough(found.f_bavail * found.f_frsize, data_dir):
            return f"the disk of {os.path.realpath(directory)} is full; free some space"
    return ""


def _is_enough(free: int, data_dir: Path) -> bool:
    """Whether `free` bytes suffice. The control file is read only if it can matter."""
    for_segment = free - MIN_FREE_BYTES // 2
    with suppress(Refused):
        if for_segment < max(SEGMENT_SIZES) and for_segment < segment_size(data_dir):
            return False
    return free >= MIN_FREE_BYTES


class DiskMonitor:
    """The disks of the data directory, of pg_wal and of the tablespaces."""

    def __init__(self) -> None:
        self._writers: list[_Writer] = []
        self._lock = threading.Lock()
        self._end = 0
        self._moved_at = 0.0
        self._tried_at = 0.0
        self._tablespaces = TablespaceDisks()

    @property
    def problems(self) -> tuple[Problem, ...]:
        """Those of the running server's tablespaces, which are no fault of the whole server."""
        return self._tablespaces.problems() if self._writers else ()

    def check(self, dirs: Directories, seen: Postgres) -> Fault | None:
        """Process an observation of the running server, and return any fault of its disks."""
        self._tablespaces.start_due_check(dirs.data_dir)
        now = time.monotonic()
        end = seen.position.lsn if seen.position else 0
        if end != self._end:
            self._end = end
            self._moved_at = now
        with self._lock:
            if not self._writers:
                data = dirs.data_dir
                pg_wal = dirs.data_dir / "pg_wal"
                apart = os.path.islink(pg_wal) or os.path.ismount(pg_wal)
                self._writers = [_Writer(place) for place in ((pg_wal, data) if apart else (data,))]
        if now - self._moved_at >= WAL_IDLE_AFTER and now - self._tried_at >= WRITE_EVERY:
            self._tried_at = now
            for writer in self._writers:
                writer.request_write(now)
        for writer in self._writers:
            if (seconds := now - max(writer.waits_since, self._moved_at)) > 0:
                text = f"the disk of {writer.directory} does not complete writes ({writer.error})"
                return Fault(text=text, seconds=seconds, of_disk=True)
        return None

    def close(self) -> None:
        """Stop the test writes, because the server has exited."""
        writers = self._writers
        self._writers = []
        for writer in writers:
            writer.stop()


class _Writer:
    """Writes and syncs an unnamed file. Only its thread touches the disk: even close can hang."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.waits_since = float("inf")
        """When the oldest unfinished write was requested."""
        self.error = _NO_ANSWER
        self._requested = threading.Event()
        self._ended = False
        threading.Thread(target=self._run, name="disk", daemon=True).start()

    def request_write(self, now: float) -> None:
        self.waits_since = min(self.waits_since, now)
        self._requested.set()

    def stop(self) -> None:
        self._ended = True
        self._requested.set()

    def _run(self) -> None:
        with ExitStack() as stack:
            file = None
            while self._requested.wait():
                self._requested.clear()
                if self._ended:
                    return
                try:
                    # If the file does get a name, backups and pg_rewind skip this prefix.
                    file = file or stack.enter_context(
                        tempfile.TemporaryFile(buffering=0, prefix="pgsql_tmp", dir=self.directory)
                    )
                    os.pwrite(file.fileno(), bytes(512), 0)
                    os.fdatasync(file.fileno())
                except OSError as error:
                    if error.errno in (errno.EIO, errno.EROFS):
                        self.error = str(error.strerror)
                        continue
                self.waits_since = float("inf")
                self.error = _NO_ANSWER
