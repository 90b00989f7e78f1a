"""Gives a trial start copies of the operator's and the extensions' files in the data directory.

A library may write as soon as it is loaded: pg_tde adds to its keys, for example. So no link in
the trial's directory leads to the server's own files. All functions block, and raise OSError.
"""

import os
import stat
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner, create_file, make_dir
from pgregent.postgres.formats import layout
from pgregent.postgres.instance import Directories
from pgregent.postgres.programs.environment import has_access

ENTRY_BYTES = 4 << 20
ENTRY_FILES = 250
"""The limits for one entry of the data directory, with all that is below it."""
TOTAL_BYTES = 16 << 20
TOTAL_FILES = 1000


@dataclass(slots=True)
class _Entry:
    """An entry of the directory `source`. `paths` has what fits into the limits, parents first."""

    source: Path
    name: str
    paths: list[Path] = field(default_factory=list[Path])
    size: int = 0
    is_complete: bool = True


def data_places(dirs: Directories) -> dict[Path, str]:
    """Return the real paths of the server's data, each with its stand-in in a trial's directory."""
    data = dirs.data_dir
    tablespaces = dict.fromkeys(data.glob("pg_tblspc/*/PG_*"), "pg_tblspc")
    places = {data: "", data / "pg_wal": "pg_wal", **tablespaces}
    return {Path(os.path.realpath(place)): name for place, name in places.items()}


def copy_files(dirs: Directories, folder: Path) -> set[str]:
    """Copy what a start may need, such as certificates, lists of names and keys, the smallest
    first. Return the names of the entries that were not copied completely."""
    sources = {name: source for source in (dirs.conf_dir, dirs.data_dir) for name in _list(source)}
    wanted = (name for name in sources if layout.kind_of(name) is layout.Kind.OPERATOR)
    places = tuple(data_places(dirs))
    entries = [_measure(_Entry(sources[name], name), dirs.owner) for name in wanted]
    size = 0
    count = 0
    for entry in sorted(entries, key=lambda one: (one.size, one.name)):
        size += entry.size
        count += len(entry.paths)
        if size > TOTAL_BYTES or count > TOTAL_FILES:
            entry.is_complete = False
            continue
        for path in entry.paths:
            _copy(path, folder / path.relative_to(entry.source), dirs.owner, places)
    return {entry.name for entry in entries if not entry.is_complete}


def copy_file(dirs: Directories, file: Path, folder: Path) -> None:
    """Copy one configuration file, whatever its size."""
    _copy_content(file.resolve(), folder / file.name, dirs.owner)


def _list(directory: Path) -> list[str]:
    try:
        return os.listdir(directory)
    except OSError:
        return []


def _measure(entry: _Entry, owner: Owner | None) -> _Entry:
    """Follow links. The limits also end a loop of them."""
    waiting = [entry.source / entry.name]
    for path in waiting:
        try:
            found = path.stat()
            if stat.S_ISDIR(found.st_mode):
                below = _list_some(path, owner)
                room = ENTRY_FILES - len(waiting)
                waiting += (below or [])[:room]
                entry.is_complete &= below is not None and len(below) <= room
            elif stat.S_ISREG(found.st_mode) and entry.size + found.st_size <= ENTRY_BYTES:
                entry.size += found.st_size
            else:
                entry.is_complete = False
                continue
        except OSError:
            continue  # A real start would not find it either.
        entry.paths.append(path)
    return entry


def _list_some(directory: Path, owner: Owner | None) -> list[Path] | None:
    """Return None if PostgreSQL's user may not list the directory."""
    if not has_access(directory, owner, os.R_OK):
        return None
    with os.scandir(directory) as found:
        return sorted(map(Path, islice(found, ENTRY_FILES)))


def _copy(path: Path, copy: Path, owner: Owner | None, places: tuple[Path, ...]) -> None:
    real = Path(os.path.realpath(path))
    is_apart = not any(real.is_relative_to(one) or one.is_relative_to(real) for one in places)
    try:
        is_directory = real.is_dir()
        if is_apart and not has_access(real, owner, os.R_OK if is_directory else os.W_OK):
            # Such as the system's keys: only the original tells whether PostgreSQL may read them.
            copy.symlink_to(real)
        elif is_directory:
            make_dir(copy, owner)
        else:
            _copy_content(real, copy, owner)
    except FileNotFoundError:
        pass  # It has been removed meanwhile.


def _copy_content(real: Path, copy: Path, owner: Owner | None) -> None:
    """Copy a file with an owner and a mode that pass or fail PostgreSQL's check of a key alike."""
    try:
        descriptor = os.open(real, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    except PermissionError:
        create_file(copy, owner, mode=0).close()
        return
    with open(descriptor, "rb") as original:
        found = os.fstat(descriptor)
        mode = found.st_mode & 0o777
        if owner is not None:
            owner = Owner(uid=found.st_uid, gid=found.st_gid)
        elif found.st_uid == 0:
            mode &= ~stat.S_IRGRP  # Only a key that belongs to root may be readable by its group.
        with create_file(copy, owner, mode) as file:
            file.write(original.read(found.st_size))
