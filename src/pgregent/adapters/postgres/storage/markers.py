"""The files by which an agent recognizes the disks of its data directory.

Each disk has a marker file with a random name and a counter. A list in the data directory has the
same names and counters. All these files' names begin with `pgsql_tmp`, so that pg_basebackup,
pg_rewind and pgBackRest do not copy them to another member. A marker lies beside a tablespace's
directory, because DROP TABLESPACE requires that directory to be empty.

All functions block, and raise OSError.
"""

import json
import os
import secrets
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.tablespaces import DISK_MARKER
from pgregent.core.storage.parts import Marker
from pgregent.utilities import state_files
from pgregent.utilities.atomic_files import create_file, file_mode, fsync_dir

LIST_FILE = f"global/{DISK_MARKER}disks.json"
"""It is in a subdirectory, because pg_rewind does copy such a name from the top level."""
_DIGITS = 20
_WAL_SUFFIX = "_wal"
"""The WAL's counter has a file of its own, because older agents compare the whole marker."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KnownPart:
    """What the agent last saw of pg_wal or of a tablespace. Other releases read this."""

    location: str
    has_data: bool
    marker: str = ""
    """The marker's file name; empty if the location has none."""
    counter: int = 0
    wal_counter: int = 0
    """A second counter for pg_wal, which advances about every second; 0 if none exists."""
    doubt: str = ""
    """The value of a `StorageCondition` if the server has run without this part."""


def read_list(config: ServerConfig) -> dict[str, KnownPart]:
    """Return the known parts, by their paths in the data directory."""
    return state_files.load(config.data_dir / LIST_FILE, dict[str, KnownPart]) or {}


def write_list(config: ServerConfig, parts: Mapping[str, KnownPart]) -> None:
    path = config.data_dir / LIST_FILE
    temporary = path.with_suffix(".new")
    temporary.unlink(missing_ok=True)
    _create(config, temporary, json.dumps({key: asdict(part) for key, part in parts.items()}))
    temporary.replace(path)
    fsync_dir(path.parent)


def check(known: KnownPart, location: str) -> Marker:
    if not known.marker:
        return Marker.NOT_EXPECTED
    try:
        counter = Path(location, known.marker).read_text(errors="replace")
        if known.wal_counter:
            wal_counter = Path(location, known.marker + _WAL_SUFFIX).read_text(errors="replace")
            # Recovery replays WAL that is newer than the list, but older WAL lacks commits.
            if wal_counter < _text(known.wal_counter):
                return Marker.OUTDATED
    except (FileNotFoundError, NotADirectoryError):
        return Marker.ABSENT
    # The marker is advanced before the list, so a crash can leave it one ahead.
    is_current = counter in map(_text, (known.counter, known.counter + 1))
    return Marker.CURRENT if is_current else Marker.OUTDATED


def create(config: ServerConfig, part: KnownPart) -> KnownPart:
    """Mark the part's location, and return the changed record. The marker keeps its name, so that
    the disk that was marked before counts as outdated."""
    name = part.marker if _is_marker(part.marker) else f"{DISK_MARKER}{secrets.token_hex(8)}"
    if part.wal_counter:
        _create_counter(config, Path(part.location, name + _WAL_SUFFIX), part.wal_counter)
    _create_counter(config, Path(part.location, name), part.counter + 1)
    return replace(part, marker=name, counter=part.counter + 1)


def advance(known: KnownPart) -> int:
    """Raise the marker's counter, and return it."""
    _overwrite_counter(Path(known.location, known.marker), known.counter + 1)
    return known.counter + 1


def advance_wal(config: ServerConfig, known: KnownPart) -> int:
    """Raise the `wal_counter` on the disk, and return it."""
    path = Path(known.location, known.marker + _WAL_SUFFIX)
    if known.wal_counter:
        _overwrite_counter(path, known.wal_counter + 1)
    else:
        _create_counter(config, path, 1)
    return known.wal_counter + 1


def _create_counter(config: ServerConfig, path: Path, counter: int) -> None:
    try:
        path.unlink(missing_ok=True)
        _create(config, path, _text(counter))
        fsync_dir(path.parent)
    except OSError:
        path.unlink(missing_ok=True)
        raise


def _overwrite_counter(path: Path, counter: int) -> None:
    """This creates no file, so it needs no free space, and cannot mark the mount point of a disk
    that has just been unmounted."""
    fd = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        os.write(fd, _text(counter).encode())
        os.fdatasync(fd)
    finally:
        os.close(fd)


def remove(known: KnownPart) -> None:
    if _is_marker(known.marker):
        Path(known.location, known.marker).unlink(missing_ok=True)
        Path(known.location, known.marker + _WAL_SUFFIX).unlink(missing_ok=True)


def _is_marker(name: str) -> bool:
    return name.startswith(DISK_MARKER) and "/" not in name


def _text(counter: int) -> str:
    return f"{counter:0{_DIGITS}}\n"


def _create(config: ServerConfig, path: Path, content: str) -> None:
    with create_file(path, config.owner, file_mode(config.data_dir)) as file:
        file.write(content.encode())
        file.flush()
        os.fsync(file.fileno())
