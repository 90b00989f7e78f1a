"""Chooses new directories for a restored backup's tablespaces and WAL, on the disks of the present
ones, and checks that they have room."""

import asyncio
import os
import shutil
import time
import uuid
from collections.abc import Awaitable, Callable, Generator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from pgregent.common.utilities.sizes import format_size
from pgregent.core.errors import Refused
from pgregent.member.server.datadir.recovery import KEPT_SEGMENTS
from pgregent.member.server.datadir.room import may_compress, reserve, spare_bytes
from pgregent.member.server.storage import tablespaces
from pgregent.operations.backups.decisions.route import Backup
from pgregent.operations.backups.restore.workspace import directory_of_test, leftovers
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.pgbackrest.decisions.stanzas import Tablespace

_CLOCK_TICK_S = 0.02
"""How far the time of a file can be behind the clock."""
_WATCH_EVERY_S = 0.1


def location(instance: Instance, space: Tablespace) -> Path:
    """Return the directory below which a tablespace is restored. Raises Refused."""
    data = tablespaces.real_data_dir(instance).absolute()
    link = data / "pg_tblspc" / space.oid
    given = os.readlink(link) if link.is_symlink() else space.location
    place = tablespaces.without_marker(Path(given))
    if not given or place.resolve().is_relative_to(data.resolve()):
        return data.parent
    if not place.is_dir():
        raise Refused(
            f"the backup has a tablespace in {place}, and {instance.name} has no such directory: "
            "create it or mount its disk, and make PostgreSQL's user its owner"
        )
    return place


def new_tablespace_dirs(instance: Instance, spaces: Sequence[Tablespace]) -> dict[str, Path]:
    names = (f"{tablespaces.CLONE_MARKER}{uuid.uuid4().hex[:8]}" for _ in spaces)
    return {s.oid: location(instance, s) / name for s, name in zip(spaces, names, strict=True)}


def new_wal_dir(dirs: Directories) -> Path | None:
    """Return a new directory for pg_wal if the member's is a link."""
    return tablespaces.new_wal_dir(tablespaces.real_data_dir(dirs))


def check_space(
    instance: Instance,
    backup: Backup,
    spaces: Sequence[Tablespace],
    segments: int,
    into: Path | None = None,
) -> None:
    """Raise Refused unless the backup, and the WAL of a replay of `segments`, fit: beside the
    member's data, or else all below `into`. A full disk would also stop the running server."""
    if str(instance.parameters.get("max_prepared_transactions", "0")) == "0":
        segments = min(segments, 4 * KEPT_SEGMENTS)
    wal_size = (segments + 3) * backup.segment_size
    if into is not None:
        place = next(path for path in (into, *into.absolute().parents) if path.exists())
        if not may_compress(place.resolve()):
            _require_room([place], backup.size + wal_size + _margin_of_copy(place), ())
        return
    data = tablespaces.real_data_dir(instance).absolute().parent
    wal = new_wal_dir(instance)
    parts = [
        (data, backup.size - sum(space.size for space in spaces)),
        (wal.parent if wal else data, wal_size),
        *((location(instance, space), space.size) for space in spaces),
    ]
    for disk, place in {place.stat().st_dev: place for place, _ in parts}.items():
        needed = sum(size for other, size in parts if other.stat().st_dev == disk)
        if not may_compress(place.resolve()):
            _require_room([place], needed, _removable(instance))


def check_space_for_clone(dirs: Directories, size: int) -> None:
    """Raise Refused unless the member's disks together have room for a clone of `size` bytes."""
    data = tablespaces.real_data_dir(dirs).absolute()
    spaces = (link.resolve() for link in data.glob("pg_tblspc/*") if link.exists())
    _require_room([*spaces, data.parent], size, _removable(dirs))


def _removable(dirs: Directories) -> list[Path]:
    """Return the directories that a restore removes before it needs their room."""
    return [*leftovers(dirs), directory_of_test(dirs)]


def _require_room(places: Sequence[Path], size: int, removable: Sequence[Path]) -> None:
    disks = {place.stat().st_dev: place for place in places}
    freed = [path for path in removable if path.exists() and path.stat().st_dev in disks]
    if (room := sum(map(spare_bytes, disks.values())) + size_on_disk(freed)) < size:
        raise Refused(
            f"the restore needs {format_size(size)} in {' and '.join(map(str, disks.values()))}, "
            f"next to the present data, and only {format_size(max(0, room))} can be spared: make "
            "room there",
            "no_space",
        )


def _margin_of_copy(place: Path) -> int:
    """Return how much more than a restore or a clone a local copy leaves free. If they fill a disk
    together, the copy therefore gives up first."""
    return reserve(shutil.disk_usage(place).total, server_runs=True) // 2


async def watching_space[T](
    work: Awaitable[T],
    places: Sequence[Path] | Callable[[], Sequence[Path]],
    *,
    is_copy: bool = False,
) -> T:
    """Return the result of `work`. Cancel it and raise Refused before the disk of one of `places`
    is full. A place is watched from the moment that it exists."""
    task = asyncio.ensure_future(work)
    try:
        while not (await asyncio.wait({task}, timeout=_WATCH_EVERY_S))[0]:
            for place in places() if callable(places) else places:
                with suppress(OSError):
                    if spare_bytes(place) < (_margin_of_copy(place) if is_copy else 0):
                        raise Refused(
                            f"the restore was stopped because the disk of {place} had only "
                            f"{format_size(shutil.disk_usage(place).free)} left: make room, or "
                            "restore on another member",
                            "no_space",
                        )
        return task.result()
    finally:
        task.cancel()
        await asyncio.wait({task})


@contextmanager
def only_empty_new_tablespaces(place: Path) -> Generator[None]:
    """Surround the recovery of `place`. Raise Refused if it has replayed a CREATE TABLESPACE into
    a location with older files: PostgreSQL takes these for its own."""
    before = set(place.glob("pg_tblspc/*"))
    began = time.time() - _CLOCK_TICK_S
    yield
    for link in set(place.glob("pg_tblspc/*")) - before:
        # Otherwise PostgreSQL would have created a directory in it.
        if link.is_symlink() and link.stat().st_mtime < began:
            raise Refused(
                f"recovery created a tablespace in {link.resolve()}, which already had files, "
                "perhaps of an earlier attempt: move them away, and repeat the restore",
                "tablespace_in_use",
            )


def size_on_disk(places: Sequence[Path]) -> int:
    """Return the bytes that have been written below `places`."""
    total = 0
    for place in places:
        for folder, _, names in os.walk(place):
            for name in names:
                with suppress(FileNotFoundError):  # A running recovery removes files.
                    stat = os.lstat(os.path.join(folder, name))
                    total += min(stat.st_size, stat.st_blocks * 512)
    return total


def clone_size(data_dir: Path) -> int:
    return size_on_disk([data_dir / "base", data_dir / "global", *data_dir.glob("pg_tblspc/*")])
