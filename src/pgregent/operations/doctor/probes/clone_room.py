"""Finds the disks on which a clone would not fit next to the member's own data."""

import os
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from pgregent.member.server.datadir import room
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import tablespaces
from pgregent.operations.doctor.probe_results import SmallDisk
from pgregent.postgres.wal.segments import segment_size


def small_disks(config: ServerConfig, seconds: float) -> tuple[SmallDisk, ...]:
    """Return the disks that are too small. Blocks. Raises Refused.

    A disk that could hold all of its content twice costs one system call. On the others, the files
    are measured for at most `seconds`. If that is not enough, the database is large, and is assumed
    to be all that the disk holds.
    """
    if config.cloning.replica_methods and config.cloning.replica_methods[0].keep_data:
        return ()  # Such a member is repaired in place.
    data = tablespaces.real_data_dir(config)
    until = time.monotonic() + seconds
    roots = [data / "base", data / "global", *data.glob(f"pg_tblspc/*/PG_{config.major}_*")]
    wal = (room.wal_place(config), room.WAL_SEGMENTS * segment_size(data))
    links = ((link, 0) for link in sorted(data.glob("pg_tblspc/*")))
    found: list[SmallDisk] = []
    for space in room.measure([(data.parent, 0), wal, *links]):
        at_most = replace(space, needed=space.needed + space.used)
        if room.fits(at_most, server_runs=True):
            continue
        size = _copied_size([root for root in roots if root.stat().st_dev == space.device], until)
        space = at_most if size is None else replace(space, needed=space.needed + size)
        if not room.fits(space, server_runs=True):
            found.append(
                SmallDisk(
                    directory=str(space.directory),
                    old_data=room.old_data(config, space.device),
                    needed=space.needed + room.reserve(space.size, server_runs=True),
                    free=space.free,
                    is_estimate=size is None,
                )
            )
    return tuple(found)


def _copied_size(roots: list[Path], until: float) -> int | None:
    """Return the disk space of the files that a base backup copies, which leaves out temporary and
    unlogged tables; None if the time is up."""
    sizes = Counter[tuple[str, str]]()
    unlogged = set[tuple[str, str]]()
    for folder, entry in (found for root in roots for found in _files(str(root))):
        if time.monotonic() > until:
            return None
        relation = (folder, entry.name.partition(".")[0].partition("_")[0])
        if entry.name.endswith("_init"):
            unlogged.add(relation)
        with suppress(FileNotFoundError):
            sizes[relation] += entry.stat().st_blocks * 512
    return sum(size for relation, size in sizes.items() if relation not in unlogged)


def _files(folder: str) -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Yield the files that are not temporary. Unlike os.walk, this reads directories lazily."""
    with suppress(FileNotFoundError), os.scandir(folder) as entries:
        for entry in entries:
            if entry.name.startswith(("t", "pgsql_tmp")):
                continue
            if entry.is_dir(follow_symlinks=False):
                yield from _files(entry.path)
            else:
                yield folder, entry
