"""Reads and changes pg_wal/archive_status. All functions block, and raise OSError or Refused."""

import os
from collections.abc import KeysView
from pathlib import Path

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.last_listing import LastListing
from pgregent.member.server.server_config import ServerConfig


def _status_file(config: ServerConfig, name: str, state: str) -> Path:
    return config.data_dir / "pg_wal" / "archive_status" / f"{name}.{state}"


def is_segment(name: str) -> bool:
    """True if the file is a segment, rather than a .history, .backup or .partial file."""
    return "." not in name


def ready_files(config: ServerConfig) -> list[str]:
    """Return the existing files that are marked .ready, in the order of PostgreSQL's archiver:
    history files first, then the oldest segment."""
    directory = config.data_dir / "pg_wal"
    there = set(_marked_ready(config)).intersection(os.listdir(directory))
    return sorted(there, key=lambda name: (not name.endswith(".history"), name))


def _marked_ready(config: ServerConfig) -> list[str]:
    marks = os.listdir(config.data_dir / "pg_wal" / "archive_status")
    return [name.removesuffix(".ready") for name in marks if name.endswith(".ready")]


def is_ready(config: ServerConfig, name: str) -> bool:
    """True if the file exists, and is marked .ready."""
    file = config.data_dir / "pg_wal" / name
    return _status_file(config, name, "ready").exists() and file.exists()


def has_ready_files(config: ServerConfig) -> bool:
    """True if any file is ready. This looks no further than the first one."""
    with os.scandir(config.data_dir / "pg_wal" / "archive_status") as marks:
        names = (mark.name.removesuffix(".ready") for mark in marks if mark.name.endswith(".ready"))
        return any(is_ready(config, name) for name in names)


class ReadyMarks:
    """For regular looks at the .ready marks, of which a broken archive leaves thousands."""

    def __init__(self) -> None:
        self._last = LastListing[KeysView[str]]()

    def segments(self, config: ServerConfig) -> KeysView[str]:
        """Return the segments that are marked .ready, by their number. Some may not exist."""
        status = (config.data_dir / "pg_wal" / "archive_status").stat()
        if (found := self._last.get((status.st_ino, status.st_ctime_ns))) is not None:
            return found
        names = sorted(filter(is_segment, _marked_ready(config)), key=lambda name: name[8:])
        return self._last.keep(dict.fromkeys(names).keys())


def is_done(config: ServerConfig, name: str) -> bool:
    """True if a file is marked .done, or has been removed."""
    file = config.data_dir / "pg_wal" / name
    return _status_file(config, name, "done").exists() or not file.exists()


def mark_ready(config: ServerConfig, *names: str) -> None:
    """Mark files .ready, so that the archiver archives them."""
    for name in names:
        try:
            _status_file(config, name, "done").replace(_status_file(config, name, "ready"))
        except FileNotFoundError:
            write_file(_status_file(config, name, "ready"), b"", config.owner, durably=False)


def unmark_ready(config: ServerConfig, name: str) -> None:
    """Make the archiver skip a file. Unlike one marked .done, an unmarked segment is not removed: a
    checkpoint marks it .ready instead (XLogArchiveCheckDone)."""
    _status_file(config, name, "ready").unlink(missing_ok=True)


def unmark(config: ServerConfig, name: str) -> None:
    """Remove the marks of a file that is gone."""
    for state in ("ready", "done"):
        _status_file(config, name, state).unlink(missing_ok=True)


def mark_done(config: ServerConfig, name: str) -> None:
    """Mark a file as archived."""
    write_file(_status_file(config, name, "done"), b"", config.owner, durably=False)
    unmark_ready(config, name)
