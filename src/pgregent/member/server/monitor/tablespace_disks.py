"""Checks that the file systems of tablespaces complete writes.

One that does not is only reported. It may be slow cold storage, and a failover would end all
sessions for the sake of those that use it.
"""

import errno
import os
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import TABLESPACE_STALLED

CHECK_EVERY = 10.0
WRITE_TIMEOUT = 30.0
"""Seconds for which one test write may take."""
_NO_ANSWER = "no response"
_DISK_ERRORS = (errno.EIO, errno.EROFS, errno.ESTALE)


class TablespaceDisks:
    """Makes a test write to each file system in turn. Only one thread at a time touches them, since
    even stat can hang. So while one hangs, those after it go unchecked."""

    def __init__(self) -> None:
        self._thread: threading.Thread | None = None
        self._lock = threading.Lock()
        self._began_at = float("-inf")
        self._waits_for: tuple[str, float] | None = None
        """The location that is being checked, and since when."""
        self._errors: dict[str, str] = {}
        """The I/O errors of the last complete round, by location."""

    def start_due_check(self, data_dir: Path) -> None:
        """Begin another round if one is due and the last has ended. Does not block."""
        with self._lock:
            running = self._thread is not None and self._thread.is_alive()
            if running or time.monotonic() - self._began_at < CHECK_EVERY:
                return
            self._began_at = time.monotonic()
            thread = threading.Thread(
                target=self._check_all, args=(data_dir,), name="tablespaces", daemon=True
            )
            with suppress(RuntimeError):  # The process limit is reached.
                thread.start()
                self._thread = thread

    def problems(self) -> tuple[Problem, ...]:
        """The file systems that fail or hang, each with one tablespace's location on it."""
        errors = dict(self._errors)
        waits_for = self._waits_for
        if waits_for is not None and time.monotonic() - waits_for[1] >= WRITE_TIMEOUT:
            errors[waits_for[0]] = _NO_ANSWER
        return tuple(
            Problem(
                kind=TABLESPACE_STALLED,
                text=f"the disk of the tablespace in {location} does not complete writes ({error})",
            )
            for location, error in errors.items()
        )

    def _check_all(self, data_dir: Path) -> None:
        errors: dict[str, str] = {}
        devices: set[int] = set()
        with suppress(OSError):
            devices.add(data_dir.stat().st_dev)  # See disks.py.
        for location in _locations(data_dir):
            self._waits_for = location, time.monotonic()
            try:
                if (device := Path(location).stat().st_dev) not in devices:
                    devices.add(device)
                    _test_write(location)
            except OSError as error:
                # An error of stat repeats for each tablespace on that file system.
                if error.errno in _DISK_ERRORS and error.strerror not in errors.values():
                    errors[location] = str(error.strerror)
            self._waits_for = None
        self._errors = errors


def _locations(data_dir: Path) -> Iterator[str]:
    """Yield the targets of the links in pg_tblspc, without following them."""
    links = data_dir / "pg_tblspc"
    with suppress(OSError):
        for link in sorted(links.iterdir()):
            with suppress(OSError):  # It was dropped, or is an in-place tablespace.
                yield str(links / link.readlink())


def _test_write(location: str) -> None:
    """Write and sync a file that never has a name, so no other program can come across it. It is
    closed at once, or the disk could not be unmounted. Raises OSError."""
    try:
        file = os.open(location, os.O_TMPFILE | os.O_WRONLY, 0o600)
    except OSError as error:
        if error.errno not in (errno.EOPNOTSUPP, errno.EISDIR):
            raise
        os.statvfs(location)  # NFS has no such files, but sends this call to its server.
        return
    try:
        os.write(file, bytes(512))
        os.fdatasync(file)
    finally:
        os.close(file)
