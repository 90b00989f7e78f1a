"""Keeps a clone from filling a disk, and says how much room any copy of the data may take.

`check` compares the source's size with the free space before anything is copied. It cannot know how
much WAL the clone will get, or what else will be written meanwhile, and sometimes not even the
size. So `watched` also stops a clone that is about to fill a disk.
"""

import asyncio
import errno
import logging
import os
import shutil
import sys
from collections import Counter
from collections.abc import Awaitable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.sizes import format_size
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import no_room
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby import upstream_host
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries import sizes as size_queries
from pgregent.postgres.system.postmaster import postmaster_of

WAL_SEGMENTS = 2
"""The least WAL that a clone gets: its own segment, and the one that the source switches to."""
MOUNTS = Path("/proc/self/mounts")
_WATCH_EVERY_S = 0.05
_COMPRESSING = ("zfs", "btrfs", "bcachefs")
"""File systems on which files may take much less space than their size."""

log = logging.getLogger("pgregent")


class NoRoom(Refused):
    """A clone does not fit on one of this member's disks."""

    def __init__(self, message: str) -> None:
        super().__init__(no_room(message))


@dataclass(frozen=True, slots=True, kw_only=True)
class Space:
    """The file system of `directory`, and the bytes that a clone needs on it."""

    directory: Path
    device: int
    size: int
    used: int
    free: int
    needed: int


def reserve(disk_size: int, *, server_runs: bool) -> int:
    """Return the bytes that a copy leaves free. A running server gets 5 % of the disk, between
    64 MB and 1 GB, to go on until the copy is removed. Otherwise only the agent writes."""
    wanted = min(max(disk_size // 20, 64 << 20), 1 << 30) if server_runs else 4 << 20
    return min(wanted, disk_size // 2)


def spare_bytes(directory: Path) -> int:
    """Return how much a copy may still write to this disk, beside a running server. There is no
    limit if the file system reports no size. Raises OSError."""
    disk = shutil.disk_usage(directory)
    return disk.free - reserve(disk.total, server_runs=True) if disk.total else sys.maxsize


def fits(space: Space, *, server_runs: bool, freed: int = 0) -> bool:
    """True if the clone leaves the reserve, after `freed` bytes have been removed."""
    return space.needed + reserve(space.size, server_runs=server_runs) <= space.free + freed


def may_compress(directory: Path) -> bool:
    """True if the file system of this real path may compress, so that only making a copy shows
    whether it fits."""
    mounts = os.fsdecode(MOUNTS.read_bytes())
    kinds: dict[Path, str] = {}
    for line in mounts.strip().split("\n"):
        _, point, kind, *_ = line.split(" ")
        kinds[Path(point.replace("\\040", " "))] = kind
    nearest = (kinds[path] for path in (directory, *directory.parents) if path in kinds)
    return next(nearest, "") in _COMPRESSING


def measure(parts: Iterable[tuple[Path, int]]) -> list[Space]:
    """Add up, for each file system, the bytes that are needed in these directories. Leave out
    directories that do not exist, and file systems that report no size. Blocks."""
    needed = Counter[int]()
    found: dict[int, tuple[Path, os.statvfs_result]] = {}
    for directory, size in parts:
        with suppress(OSError):
            device = directory.stat().st_dev
            found.setdefault(device, (directory, os.statvfs(directory)))
            needed[device] += size
    return [
        Space(
            directory=tablespaces.without_marker(directory.resolve()),
            device=device,
            size=disk.f_blocks * disk.f_frsize,
            used=(disk.f_blocks - disk.f_bfree) * disk.f_frsize,
            free=disk.f_bavail * disk.f_frsize,
            needed=needed[device],
        )
        for device, (directory, disk) in found.items()
        if disk.f_blocks
    ]


def wal_place(config: ServerConfig) -> Path:
    """Return a directory on the disk that a clone's WAL is written to."""
    for option in reversed(config.cloning.basebackup):
        if option.startswith(tablespaces.WALDIR):
            given = Path(option.removeprefix(tablespaces.WALDIR))
            return given if given.exists() else given.parent
    last = tablespaces.last_data_dir(config)
    return last / "pg_wal" if (last / "pg_wal").is_symlink() else last.parent


async def check(config: ServerConfig, source: Upstream, *, replaced: Path | None = None) -> None:
    """Raise NoRoom if a clone of `source` would not fit. If its size is unknown, return.

    `replaced` is a data directory that the clone overwrites, so its files count as free space, and
    its server will not run meanwhile.
    """
    if not source.host:
        return
    try:
        async with upstream_host.session(config, source) as conn:
            sizes = await size_queries.tablespace_sizes(conn)
            wal = WAL_SEGMENTS * await size_queries.wal_segment_size(conn)
    except (Refused, Unavailable) as error:
        log.info("could not find out whether a clone of %s fits: %s", source.name, error)
        return
    await asyncio.to_thread(_require_room, config, sizes, wal, replaced)


def _require_room(
    config: ServerConfig,
    sizes: Sequence[size_queries.TablespaceSize],
    wal: int,
    replaced: Path | None,
) -> None:
    last = tablespaces.last_data_dir(config)
    parts = [(last.parent, 0), (wal_place(config), wal)]
    for space in sizes:
        link = last / "pg_tblspc" / str(space.oid)
        location = os.readlink(link) if link.is_symlink() else space.location
        place = tablespaces.without_marker(Path(location))
        parts.append((place if place.is_absolute() else last.parent, space.size))
    runs = replaced is None and _server_runs(config)
    short = [
        space
        for space in measure(parts)
        if not fits(space, server_runs=runs) and not may_compress(space.directory)
    ]
    freed = _freed_by_removing(replaced) if short and replaced else Counter[int]()
    for space in short:
        if not fits(space, server_runs=runs, freed=freed[space.device]):
            needed = space.needed + reserve(space.size, server_runs=runs)
            raise NoRoom(
                f"a clone needs {format_size(needed)} on the disk of {space.directory}, which has "
                f"{format_size(space.free + freed[space.device])} free"
                + (" without the present data" if replaced else "")
                + _advice(config, space.device, in_place=replaced is None)
            )


def _freed_by_removing(data_dir: Path) -> Counter[int]:
    """Return the bytes that the data directory has on each device. The targets of its links may
    also hold the directories of other clones and versions."""
    freed = Counter[int]()
    for path in _files_of(data_dir):
        with suppress(OSError):
            if (stat := os.lstat(path)).st_nlink == 1:  # An upgrade may have linked it.
                freed[stat.st_dev] += stat.st_blocks * 512
    return freed


def _files_of(data_dir: Path) -> Iterator[str]:
    roots = [data_dir]
    with suppress(OSError):
        major = (data_dir / "PG_VERSION").read_text().strip()
        links = filter(Path.is_symlink, data_dir.glob("pg_tblspc/*"))
        roots += (folder for link in links for folder in link.glob(f"PG_{major}_*"))
    for root in roots:
        yield from (f"{folder}/{name}" for folder, _, names in os.walk(root) for name in names)
    if (data_dir / "pg_wal").is_symlink():
        yield from map(str, data_dir.glob("pg_wal/*"))


async def watched[T](instance: Instance, work: Awaitable[T], data_dir: Path) -> T:
    """Return the result of `work`, which fills `data_dir`. Cancel it and raise NoRoom if one of
    that directory's disks is about to fill. The caller removes what was written."""
    working = asyncio.ensure_future(work)
    watching = asyncio.create_task(_watch(instance, data_dir))
    try:
        await asyncio.wait({working, watching}, return_when=asyncio.FIRST_COMPLETED)
    finally:
        watching.cancel()
        working.cancel()
        await asyncio.wait({working, watching})
    if working.cancelled():
        raise watching.result()
    error = working.exception()
    if isinstance(error, Refused | Unavailable | OSError) and not isinstance(error, NoRoom):
        # The disk filled between two looks. pg_basebackup has then removed its files again.
        if full := await asyncio.to_thread(_full_disk, instance, data_dir):
            raise full from error
        if os.strerror(errno.ENOSPC) in str(error):
            advice = await asyncio.to_thread(_advice, instance, None, in_place=True)
            raise NoRoom(f"the clone filled a disk{advice}; the error was: {error}") from error
    return working.result()


async def _watch(instance: Instance, data_dir: Path) -> NoRoom:
    while True:
        if full := await asyncio.to_thread(_full_disk, instance, data_dir):
            return full
        await asyncio.sleep(_WATCH_EVERY_S)


def _full_disk(instance: Instance, data_dir: Path) -> NoRoom | None:
    # pg_basebackup creates the links to its tablespaces only after it has filled them.
    places = [data_dir.parent, *clone_dirs(instance), data_dir / "pg_wal"]
    with suppress(OSError):
        places += (data_dir / "pg_tblspc").iterdir()
    runs = _server_runs(instance)
    for space in measure((place, 0) for place in places):
        if not fits(space, server_runs=runs):
            return NoRoom(
                f"the clone was stopped because the disk of {space.directory} had only "
                f"{format_size(space.free)} free, and needs to keep "
                f"{format_size(reserve(space.size, server_runs=runs))}"
                + _advice(instance, space.device, in_place=True)
            )
    return None


def clone_dirs(dirs: Directories) -> list[Path]:
    """Return the directories that were created on other disks for the clone in progress."""
    try:
        listed = (dirs.state_dir / tablespaces.CLONE_DIRS_FILE).read_text().splitlines()
    except OSError:
        return []
    return [place for place in map(Path, listed) if tablespaces.CLONE_MARKER in place.name]


def _server_runs(dirs: Directories) -> bool:
    try:
        return postmaster_of(dirs.data_dir) is not None
    except Unavailable:
        return True


def _advice(instance: Instance, device: int | None, *, in_place: bool) -> str:
    """Return what the operator can do about this disk, or about any disk if it is None."""
    text = ": make room"
    if in_place and os.path.exists(instance.data_dir / "PG_VERSION"):
        text += f", or overwrite the data with `pgregent reinit --in-place {instance.name}`"
    if old := old_data(instance, device):
        text += f"; old data that you may no longer need is in {', '.join(old)}"
    return text


def old_data(dirs: Directories, device: int | None) -> tuple[str, ...]:
    """Return the directories with set-aside data on this disk, or on any disk if it is None."""
    with suppress(OSError):
        return tuple(str(old) for old in _set_aside(dirs) if device in (None, old.stat().st_dev))
    return ()


def _set_aside(dirs: Directories) -> Iterator[Path]:
    """Yield the old data directories, and their own directories on other disks. A directory that
    the operator made is left out, because the present data may be below it."""
    data = tablespaces.real_data_dir(dirs)
    in_use = _link_targets(tablespaces.last_data_dir(dirs))
    for kind in (".aside-", tablespaces.BEFORE_RESTORE):
        for old in sorted(data.parent.glob(f"{data.name}{kind}*")):
            yield old
            targets = sorted(_link_targets(old) - in_use)
            yield from (place for place in targets if tablespaces.CLONE_MARKER in place.name)


def _link_targets(data_dir: Path) -> set[Path]:
    links = (data_dir / "pg_wal", *data_dir.glob("pg_tblspc/*"))
    return {link.resolve() for link in links if link.is_symlink() and link.exists()}
