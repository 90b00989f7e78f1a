"""Finds unlogged relations by their files. Each has an initialization fork, which the end of
recovery copies over its main fork. These functions block, and raise OSError."""

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

_INIT = "_init"
_DEFAULT_TABLESPACE = 1663


@dataclass(frozen=True, slots=True, kw_only=True)
class UnloggedRelation:
    """A table, an index or a sequence. A main fork that is missing has the size 0."""

    tablespace: int
    database: int
    init_fork: Path
    init_size: int
    main_fork: Path
    main_size: int

    @property
    def is_table(self) -> bool:
        """Indexes and sequences begin with at least one page."""
        return self.init_size == 0

    @property
    def has_grown(self) -> bool:
        return self.main_size > self.init_size


def unlogged_relations(data_dir: Path, major: int) -> list[UnloggedRelation]:
    return [
        relation
        for tablespace, folder in _tablespaces(data_dir, major)
        for database in filter(str.isdecimal, _names(folder))
        for relation in _in_database(tablespace, folder / database)
    ]


def _tablespaces(data_dir: Path, major: int) -> Iterator[tuple[int, Path]]:
    yield _DEFAULT_TABLESPACE, data_dir / "base"
    for oid in filter(str.isdecimal, _names(data_dir / "pg_tblspc")):
        link = data_dir / "pg_tblspc" / oid
        for name in _names(link):
            if name.startswith(f"PG_{major}_"):
                yield int(oid), link / name


def _in_database(tablespace: int, folder: Path) -> Iterator[UnloggedRelation]:
    for name in _names(folder):
        if name.endswith(_INIT) and (number := name.removesuffix(_INIT)).isdecimal():
            with suppress(FileNotFoundError):
                yield UnloggedRelation(
                    tablespace=tablespace,
                    database=int(folder.name),
                    init_fork=folder / name,
                    init_size=(folder / name).stat().st_size,
                    main_fork=folder / number,
                    main_size=_size(folder / number),
                )


def _names(folder: Path) -> list[str]:
    """A running server may drop a database or a tablespace at any time."""
    try:
        return os.listdir(folder)
    except FileNotFoundError:
        return []


def _size(file: Path) -> int:
    try:
        return file.stat().st_size
    except FileNotFoundError:
        return 0
