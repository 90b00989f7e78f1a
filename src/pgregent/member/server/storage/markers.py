"""The files by which an agent recognizes the disks of its data directory.

Each disk has a marker file with a random name and a counter. A list in the data directory has the
same names and counters. All these files' names begin with `pgsql_tmp`, so that pg_basebackup,
pg_rewind and pgBackRest do not copy them to another member. A marker lies beside a tablespace's
directory, because DROP TABLESPACE requires that directory to be empty. A file next to the marker
tells people what it is: the marker itself cannot, because older agents compare its whole content.

All functions block, and raise OSError.
"""

import json
import os
import re
import secrets
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import create_file, exists, file_mode, fsync_dir
from pgregent.core.storage.parts import Marker
from pgregent.member.server.storage.tablespaces import CLONE_MARKER, DISK_MARKER
from pgregent.postgres.instance import Directories

LIST_FILE = f"global/{DISK_MARKER}disks.json"
"""It is in a subdirectory, because pg_rewind does copy such a name from the top level."""
_DIGITS = 20
_WAL_SUFFIX = "_wal"
"""The WAL's counter has a file of its own, because older agents compare the whole marker."""
_NOTE_SUFFIX = "_README"
_NOTE = """\
Do not delete the files whose names begin with {marker}.

They are not temporary files. By them, pgregent recognizes this disk as the one that PostgreSQL last
used, and without them it does not start PostgreSQL. If you move this directory, copy them with it.
If they are lost, see `pgregent disks --help`.
"""
_MARKER = re.compile(rf"{re.escape(DISK_MARKER)}[0-9a-f]+")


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
    written_at: int = 0
    """A time, in seconds since the epoch, at which one of the part's files was written; 0 if none
    is known. It exposes an old copy that has no marker."""


def read_list(dirs: Directories) -> dict[str, KnownPart]:
    """Return the known parts, by their paths in the data directory."""
    return state_files.load(dirs.data_dir / LIST_FILE, dict[str, KnownPart]) or {}


def write_list(dirs: Directories, parts: Mapping[str, KnownPart]) -> None:
    path = dirs.data_dir / LIST_FILE
    temporary = path.with_suffix(".new")
    temporary.unlink(missing_ok=True)
    _create(dirs, temporary, json.dumps({key: asdict(part) for key, part in parts.items()}))
    temporary.replace(path)
    fsync_dir(path.parent)


def check(known: KnownPart, location: str) -> Marker:
    if not known.marker:
        return Marker.NOT_EXPECTED
    counter = _read(Path(location, known.marker))
    # The marker is advanced before the list, so a crash can leave it one ahead.
    if counter not in (None, _text(known.counter), _text(known.counter + 1)):
        return Marker.OUTDATED
    if known.wal_counter:
        if (wal_counter := _read(Path(location, known.marker + _WAL_SUFFIX))) is None:
            return Marker.ABSENT
        # Recovery replays WAL that is newer than the list, but older WAL lacks commits.
        if wal_counter < _text(known.wal_counter):
            return Marker.OUTDATED
    return Marker.ABSENT if counter is None else Marker.CURRENT


def _read(path: Path) -> str | None:
    with suppress(FileNotFoundError, NotADirectoryError):
        return path.read_text(errors="replace")
    return None


def lost_file(known: KnownPart, location: str) -> str:
    """Return the name of the file for whose lack the marker is absent."""
    return known.marker + (_WAL_SUFFIX if exists(Path(location, known.marker)) else "")


def marked_below(known: KnownPart, location: str) -> str:
    """Return the clone's directory in `location` that has the current marker; empty if none has."""
    below = map(str, Path(location).glob(f"{CLONE_MARKER}*"))
    return next((place for place in below if check(known, place) is Marker.CURRENT), "")


def other_marker(known: KnownPart, location: str) -> str:
    """Return the name of another data directory's marker in `location`; empty if there is none."""
    names = filter(_MARKER.fullmatch, os.listdir(location))
    return min((name for name in names if name != known.marker), default="")


def files_of(known: KnownPart) -> list[str]:
    """Return the names of all files that may belong to the part's marker."""
    suffixes = ("", _WAL_SUFFIX, _NOTE_SUFFIX) if _is_marker(known.marker) else ()
    return [known.marker + suffix for suffix in suffixes]


def explain(dirs: Directories, known: KnownPart) -> None:
    """Put the file that says what the marker is next to it, unless that file is there."""
    path = Path(known.location, known.marker + _NOTE_SUFFIX)
    if not exists(path):
        _create_whole(dirs, path, _NOTE.format(marker=known.marker))


def create(dirs: Directories, part: KnownPart) -> KnownPart:
    """Mark the part's location, and return the changed record. The marker keeps its name, so that
    the disk that was marked before counts as outdated."""
    name = part.marker if _is_marker(part.marker) else f"{DISK_MARKER}{secrets.token_hex(8)}"
    if part.wal_counter:
        _create_whole(dirs, Path(part.location, name + _WAL_SUFFIX), _text(part.wal_counter))
    _create_whole(dirs, Path(part.location, name), _text(part.counter + 1))
    return replace(part, marker=name, counter=part.counter + 1)


def advance(known: KnownPart) -> int:
    """Raise the marker's counter, and return it."""
    _overwrite_counter(Path(known.location, known.marker), known.counter + 1)
    return known.counter + 1


def advance_wal(dirs: Directories, known: KnownPart) -> int:
    """Raise the `wal_counter` on the disk, and return it."""
    path = Path(known.location, known.marker + _WAL_SUFFIX)
    if known.wal_counter:
        _overwrite_counter(path, known.wal_counter + 1)
    else:
        _create_whole(dirs, path, _text(1))
    return known.wal_counter + 1


def _create_whole(dirs: Directories, path: Path, content: str) -> None:
    try:
        path.unlink(missing_ok=True)
        _create(dirs, path, content)
        fsync_dir(path.parent)
    except OSError:
        path.unlink(missing_ok=True)
        raise


def _overwrite_counter(path: Path, counter: int) -> None:
    """Write the counter into its existing file. So this needs no free space, and cannot mark the
    mount point of a disk that has just been unmounted."""
    fd = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        os.write(fd, _text(counter).encode())
        os.fdatasync(fd)
    finally:
        os.close(fd)


def remove(known: KnownPart) -> None:
    for name in files_of(known):
        Path(known.location, name).unlink(missing_ok=True)


def _is_marker(name: str) -> bool:
    return name.startswith(DISK_MARKER) and "/" not in name


def _text(counter: int) -> str:
    return f"{counter:0{_DIGITS}}\n"


def _create(dirs: Directories, path: Path, content: str) -> None:
    with create_file(path, dirs.owner, file_mode(dirs.data_dir)) as file:
        file.write(content.encode())
        file.flush()
        os.fsync(file.fileno())
