"""Lists the parts of a data directory that may be on other disks, and looks at what they hold.

All functions block, and raise OSError.
"""

import errno
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from pgregent.common.utilities.atomic_files import exists
from pgregent.core.storage.parts import Content
from pgregent.postgres.instance import Directories

WAL = "pg_wal"
_SEGMENT = re.compile(r"[0-9A-F]{24}")
_RELATION_FILE = re.compile(r"\d+(_[a-z]+)?(\.\d+)?")
"""The names of a temporary table's files begin with `t`."""


def locations(data_dir: Path) -> dict[str, str]:
    """Return the location of pg_wal and of each tablespace, by its path in the data directory. This
    touches no other disk."""
    found = {WAL: str(data_dir / WAL)}
    tablespaces = sorted(f"pg_tblspc/{name}" for name in _names(data_dir / "pg_tblspc"))
    for key in (WAL, *tablespaces):
        link = data_dir / key
        try:
            if key == WAL or link.name.isdigit():
                found[key] = str(link.parent / link.readlink())
        except OSError as error:
            if error.errno not in (errno.EINVAL, errno.ENOENT):  # No link, or just dropped.
                raise
    return found


def content_of(dirs: Directories, key: str, location: Path) -> Content:
    if not exists(location):
        return Content.NO_LOCATION
    if key == WAL:
        return _wal_content(dirs, location)
    return _tablespace_content(directory_of(dirs, key, location))


def _wal_content(dirs: Directories, location: Path) -> Content:
    has_segments = any(map(_SEGMENT.fullmatch, _names(location)))
    # A restored backup gets all its WAL from elsewhere.
    has_data = has_segments or exists(dirs.data_dir / "backup_label")
    return Content.DATA if has_data else Content.NO_DIRECTORY


def directory_of(dirs: Directories, key: str, location: Path) -> Path | None:
    """Return the directory with the part's files: the location of pg_wal itself, or this version's
    directory in a tablespace's location."""
    if key == WAL:
        return location
    prefix = f"PG_{dirs.major}_"
    return next((location / name for name in _names(location) if name.startswith(prefix)), None)


def _tablespace_content(directory: Path | None) -> Content:
    if directory is None:
        return Content.NO_DIRECTORY
    if has_relation_files(directory):
        return Content.DATA
    return Content.NO_DATA if any(_names(directory)) else Content.EMPTY


def has_relation_files(directory: Path) -> bool:
    """True if a tablespace's directory holds more than temporary files."""
    return any(_RELATION_FILE.fullmatch(n) for one in _databases(directory) for n in _names(one))


def last_write(directory: Path | None, at_most: int | None = None) -> int:
    """Return when the WAL or the tables in a part's directory were last written, in seconds since
    the epoch; 0 if it has none. With `at_most`, look only at that many files."""
    newest = 0
    for path in islice(_written_paths(directory), at_most) if directory else ():
        with suppress(FileNotFoundError):
            newest = max(newest, int(os.stat(path).st_mtime))
    return newest


def _written_paths(directory: Path) -> Iterator[str]:
    yield from (f"{directory}/{name}" for name in _names(directory) if _SEGMENT.fullmatch(name))
    for database in _databases(directory):
        yield str(database)  # Its time replaces that of a file that has been removed.
        yield from (f"{database}/{n}" for n in _names(database) if _RELATION_FILE.fullmatch(n))


def _databases(directory: Path) -> Iterator[Path]:
    names = (name for name in _names(directory) if not _SEGMENT.fullmatch(name))
    return (directory / name for name in names if name.isdigit())


def _names(directory: Path) -> Iterator[str]:
    """Yield the entries as they are read: a directory may have a million."""
    with suppress(FileNotFoundError, NotADirectoryError), os.scandir(directory) as entries:
        yield from (entry.name for entry in entries)
