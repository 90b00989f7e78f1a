"""Reads and changes pg_wal/archive_status. All functions block, and raise OSError or Refused."""

import os
from collections.abc import KeysView
from pathlib import Path

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.last_listing import LastListing
from pgregent.postgres.instance import Directories


def _status_file(dirs: Directories, name: str, state: str) -> Path:
    return dirs.data_dir / "pg_wal" / "archive_status" / f"{name}.{state}"


def is_segment(name: str) -> bool:
    """True if the file is a segment, rather than a .history, .backup or .partial file."""
    return "." not in name


def ready_files(dirs: Directories) -> list[str]:
    """Return the existing files that are marked .ready, in the order of PostgreSQL's archiver:
    history files first, then the oldest segment."""
    directory = dirs.data_dir / "pg_wal"
    there = set(_marked_ready(dirs)).intersection(os.listdir(directory))
    return sorted(there, key=lambda name: (not name.endswith(".history"), name))


def _marked_ready(dirs: Directories) -> list[str]:
    marks = os.listdir(dirs.data_dir / "pg_wal" / "archive_status")
    return [name.removesuffix(".ready") for name in marks if name.endswith(".ready")]


def is_ready(dirs: Directories, name: str) -> bool:
    """True if the file exists, and is marked .ready."""
    file = dirs.data_dir / "pg_wal" / name
    return _status_file(dirs, name, "ready").exists() and file.exists()


def has_ready_files(dirs: Directories) -> bool:
    """True if any file is ready. This looks no further than the first one."""
    with os.scandir(dirs.data_dir / "pg_wal" / "archive_status") as marks:
        names = (mark.name.removesuffix(".ready") for mark in marks if mark.name.endswith(".ready"))
        return any(is_ready(dirs, name) for name in names)


class ReadyMarks:
    """For regular looks at the .ready marks, of which a broken archive leaves thousands."""

    def __init__(self) -> None:
        self._last = LastListing[KeysView[str]]()

    def segments(self, dirs: Directories) -> KeysView[str]:
        """Return the segments that are marked .ready, by their number. Some may not exist."""
        status = (dirs.data_dir / "pg_wal" / "archive_status").stat()
        if (found := self._last.get((status.st_ino, status.st_ctime_ns))) is not None:
            return found
        names = sorted(filter(is_segment, _marked_ready(dirs)), key=lambda name: name[8:])
        return self._last.keep(dict.fromkeys(names).keys())


def is_done(dirs: Directories, name: str) -> bool:
    """True if a file is marked .done, or has been removed."""
    file = dirs.data_dir / "pg_wal" / name
    return _status_file(dirs, name, "done").exists() or not file.exists()


def mark_ready(dirs: Directories, *names: str) -> None:
    """Mark files .ready, so that the archiver archives them."""
    for name in names:
        try:
            _status_file(dirs, name, "done").replace(_status_file(dirs, name, "ready"))
        except FileNotFoundError:
            write_file(_status_file(dirs, name, "ready"), b"", dirs.owner, durably=False)


def unmark_ready(dirs: Directories, name: str) -> None:
    """Make the archiver skip a file. Unlike one marked .done, an unmarked segment is not removed: a
    checkpoint marks it .ready instead (XLogArchiveCheckDone)."""
    _status_file(dirs, name, "ready").unlink(missing_ok=True)


def unmark(dirs: Directories, name: str) -> None:
    """Remove the marks of a file that is gone."""
    for state in ("ready", "done"):
        _status_file(dirs, name, state).unlink(missing_ok=True)


def mark_done(dirs: Directories, name: str) -> None:
    """Mark a file as archived."""
    write_file(_status_file(dirs, name, "done"), b"", dirs.owner, durably=False)
    unmark_ready(dirs, name)
