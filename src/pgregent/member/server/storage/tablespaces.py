"""Handles data directories with parts on other disks.

The data directory, its pg_wal and its tablespaces may be symbolic links. A clone gets new
directories on the same disks, and its own links to them. So one rename installs the entire clone,
and the old data directory stays complete.
"""

import asyncio
import contextlib
import os
import re
import shutil
import uuid
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.atomic_files import (
    file_errors,
    list_dir,
    make_dir,
    remove_file,
    set_owner,
    write_file,
)
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories
from pgregent.postgres.queries import status as status_queries

CLONE_MARKER = "pgregent-copy-"
"""Part of the name of each directory that this module creates."""
DISK_MARKER = "pgsql_tmp.pgregent-"
"""The beginning of the names of the files of storage/markers.py."""
BEFORE_RESTORE = ".before-restore-"
"""Part of the name of a data directory that a restore has set aside. No agent removes it."""
IN_REPAIR = ".in-repair"
"""The suffix that the data directory's name has while it is repaired in place."""
CLONE_DIRS_FILE = "copy.places"
"""The file in the state directory that lists the newest clone's directories on other disks."""
WALDIR = "--waldir="
_WAL = re.compile(
    r"[0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?|[0-9A-F]{8}\.history|xlogtemp\.\d+"
    rf"|archive_status|summaries|{re.escape(DISK_MARKER)}\w+"
)
"""The names of what PostgreSQL and the agent keep in pg_wal."""


@dataclass(frozen=True, slots=True)
class TablespaceMapping:
    """A tablespace's directory on the upstream (`upstream_dir`) and in the clone (`local_dir`)."""

    upstream_dir: str
    local_dir: Path


def timestamp_name() -> str:
    """Return the current time for a directory name; names sort by time, to the microsecond."""
    return datetime.now().strftime("%Y%m%dT%H%M%S%f")


def real_data_dir(dirs: Directories) -> Path:
    """Return the real data directory, to which `data_dir` may be a symbolic link."""
    data = dirs.data_dir
    return data.resolve() if data.is_symlink() else data


def all_links(dirs: Directories) -> list[Path]:
    """Return pg_wal and the tablespace links of the data directory, and of those set aside."""
    data = real_data_dir(dirs).absolute()
    directories = (data, *data.parent.glob(f"{data.name}.*"))
    found = (link for d in directories for link in (d / "pg_wal", *d.glob("pg_tblspc/*")))
    return [link for link in found if os.path.islink(link)]


def last_data_dir(dirs: Directories) -> Path:
    """Return the directory whose links show this member's disks, also during a repair in place and
    just after a restore."""
    data = real_data_dir(dirs)
    if (data / "PG_VERSION").exists():
        return data
    if (in_repair := data.with_name(data.name + IN_REPAIR)).exists():
        return in_repair
    return max(data.parent.glob(f"{data.name}{BEFORE_RESTORE}*"), default=data)


def user_of_tablespaces(dirs: Directories) -> Path | None:
    """Return a data directory that has tablespaces: the member's, or one that a restore has set
    aside. The operator's own commands restore tablespaces wherever the backup had them."""
    data = real_data_dir(dirs)
    kept = (data, *data.parent.glob(f"{data.name}{BEFORE_RESTORE}*"))
    return next((place for place in kept if list_dir(place / "pg_tblspc")), None)


def mount_point_problem(data_dir: Path) -> str:
    """Return why a clone cannot replace the data directory; empty if it can."""
    if not os.path.ismount(os.path.realpath(data_dir)):
        return ""
    return (
        f"postgresql.data_dir: {data_dir} is a mount point, so the agent cannot replace it with "
        f"a clone: use a subdirectory, such as {data_dir}/data"
    )


async def prepare_clone(config: ServerConfig, upstream: Upstream) -> tuple[str, ...]:
    """Create the directories that a clone of `upstream` needs on other disks, and return the
    pg_basebackup options that use them. Raises Refused, Unavailable."""
    async with config.remote_session(upstream) as conn:
        spaces = await status_queries.tablespaces(conn)
        moves = [await _map_tablespace(config, upstream, conn, space) for space in spaces]
    return await asyncio.to_thread(_create_directories, config, moves)


def _create_directories(
    config: ServerConfig, moves: Sequence[TablespaceMapping]
) -> tuple[str, ...]:
    waldir = _clone_wal_dir(config)
    made = [move.local_dir for move in moves] + ([waldir] if waldir else [])
    if made:
        create_listed(config, CLONE_DIRS_FILE, made)
    mappings = (f"{_escaped(move.upstream_dir)}={_escaped(str(move.local_dir))}" for move in moves)
    return (
        *(f"--tablespace-mapping={mapping}" for mapping in mappings),
        *([f"--waldir={waldir}"] if waldir else []),
    )


def create_listed(dirs: Directories, list_file: str, places: Sequence[Path]) -> None:
    """Create directories, after listing them in this file of the state directory. Raises
    Refused."""
    write_file(dirs.state_dir / list_file, "".join(f"{place}\n" for place in places))
    for place in places:
        with file_errors(f"could not create directory {place}"):
            make_dir(place, dirs.owner)


def _clone_wal_dir(config: ServerConfig) -> Path | None:
    """Choose the target of the clone's pg_wal: below the option `waldir`, which may still hold the
    WAL of the present data directory, or else on the disk that pg_wal links to. Raises Refused."""
    data = real_data_dir(config)
    given = [o.removeprefix(WALDIR) for o in config.cloning.basebackup if o.startswith(WALDIR)]
    if not given:
        return new_wal_dir(last_data_dir(config))
    place = Path(given[-1])
    if Path(os.path.normpath(place)).is_relative_to(config.data_dir) or (
        place.resolve().is_relative_to(data.resolve())
    ):
        raise Refused(
            f"basebackup: waldir {place} is inside the data directory that a clone replaces: "
            "choose another directory",
            "inside_data_dir",
        )
    if not place.parent.is_dir():
        raise Refused(f"basebackup: waldir: {place.parent} does not exist; mount or create it")
    if not place.is_dir():
        with file_errors(f"basebackup: waldir: could not create directory {place}"):
            place.mkdir(mode=0o750, exist_ok=True)
            set_owner(place, config.owner)
    return place / f"{CLONE_MARKER}{timestamp_name()}"


async def _map_tablespace(
    dirs: Directories, upstream: Upstream, conn: sql.Connection, space: status_queries.Tablespace
) -> TablespaceMapping:
    """Choose a tablespace's directory in the clone: below its current location on this member, or
    else below its path on the upstream. Raises Refused, Unavailable."""
    upstream_dir = without_marker(Path(space.location))
    local_dir, probe = await asyncio.to_thread(_create_probe, dirs, upstream, space)
    try:
        shared = await status_queries.has_file(conn, str(upstream_dir / probe.name))
    finally:
        await asyncio.to_thread(probe.unlink)
    if shared:
        raise Refused(
            f"{upstream.name} has the tablespace {space.name} in {upstream_dir}, and this member "
            "would write to the same directory: members on one machine cannot share a "
            "tablespace; give each member its own machine or mount, or drop the tablespace",
            "shared_tablespace",
        )
    # The name is short because pg_basebackup fails on a location of over 99 characters.
    return TablespaceMapping(space.location, local_dir / f"{CLONE_MARKER}{uuid.uuid4().hex[:8]}")


def _create_probe(
    dirs: Directories, upstream: Upstream, space: status_queries.Tablespace
) -> tuple[Path, Path]:
    """Return the tablespace's location on this member, and a new probe file in it. If the upstream
    sees that file, both members use the same directory. Raises Refused."""
    link = last_data_dir(dirs) / "pg_tblspc" / str(space.oid)
    local_dir = without_marker(Path(os.readlink(link) if link.is_symlink() else space.location))
    if local_dir.resolve().is_relative_to(real_data_dir(dirs).resolve()):
        raise Refused(
            f"the tablespace {space.name} is in {local_dir}, inside the data directory that a "
            "clone replaces: move its tables to a tablespace elsewhere, and drop it",
            "inside_data_dir",
        )
    if not local_dir.is_dir():
        raise Refused(
            f"{upstream.name} has the tablespace {space.name} in {space.location}, and there is no "
            f"directory {local_dir} on this machine: create it or mount its disk, and make "
            "PostgreSQL's user its owner"
        )
    probe = local_dir / f".{CLONE_MARKER}{uuid.uuid4().hex}"
    with file_errors(f"could not write to {local_dir}"):
        probe.touch()
    return local_dir, probe


def without_marker(place: Path) -> Path:
    """Return the location that the operator chose: a clone has its own directory below that."""
    return place.parent if place.name.startswith(CLONE_MARKER) else place


def new_wal_dir(data_dir: Path) -> Path | None:
    """Return a new path on the disk that pg_wal links to: next to the link's target, or inside it
    if it is a mount point. None if pg_wal is no link."""
    if not (data_dir / "pg_wal").is_symlink():
        return None
    path = (data_dir / "pg_wal").resolve()
    name = f"{CLONE_MARKER}{timestamp_name()}"
    if path.name.startswith(CLONE_MARKER) or os.path.ismount(path):
        return without_marker(path) / name
    return path.with_name(f"{path.name.split('.' + CLONE_MARKER)[0]}.{name}")


def _escaped(path: str) -> str:
    return path.replace("=", "\\=")


def remove_abandoned(dirs: Directories) -> None:
    """Remove the newest clone's directories, unless that clone was installed."""
    try:
        places = (dirs.state_dir / CLONE_DIRS_FILE).read_text().splitlines()
    except FileNotFoundError:
        return
    kept = _directories_in_use(dirs)
    for place in places:
        if CLONE_MARKER in Path(place).name and os.path.realpath(place) not in kept:
            shutil.rmtree(place, ignore_errors=True)
    keep_clone_dirs(dirs)


def keep_clone_dirs(dirs: Directories) -> None:
    """Keep the newest clone's directories, because the clone has been installed."""
    remove_file(dirs.state_dir / CLONE_DIRS_FILE)


def remove_old_data_dir(dirs: Directories, aside: Path) -> None:
    """Remove an old data directory, with its WAL and the tablespace directories that the agent
    created. A tablespace that storage/old_tablespaces.py has left directly in its location stays:
    another server on this machine may use that directory."""
    outside = [Path(place) for place in _link_targets(aside)]
    wal = Path(os.path.realpath(aside / "pg_wal")) if (aside / "pg_wal").is_symlink() else None
    shutil.rmtree(aside, ignore_errors=True)
    data = real_data_dir(dirs)
    kept = {*_directories_in_use(dirs), *_link_targets(data.with_name(f"{data.name}.new"))}
    for place in outside:
        if str(place) in kept:
            continue
        if CLONE_MARKER in place.name:
            _remove(place)
        elif place == wal and place.is_dir():
            remove_wal(place)


def remove_wal(place: Path, *, keep_directory: bool = False) -> None:
    """Remove PostgreSQL's files from a directory that the operator made and may use for more."""
    for child in place.iterdir():
        if _WAL.fullmatch(child.name):
            _remove(child)
    if not keep_directory:
        with contextlib.suppress(OSError):
            place.rmdir()


def _remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path, ignore_errors=True)
    else:
        path.unlink(missing_ok=True)


def _directories_in_use(dirs: Directories) -> set[str]:
    """Return the link targets of the data directory and of the old ones that were set aside."""
    data = real_data_dir(dirs)
    old = (
        d
        for kind in (".aside-", BEFORE_RESTORE, IN_REPAIR)
        for d in list_dir(data.parent, f"{data.name}{kind}*")
    )
    return {place for directory in (data, *old) for place in _link_targets(directory)}


def _link_targets(data_dir: Path) -> list[str]:
    links = [data_dir / "pg_wal", *list_dir(data_dir / "pg_tblspc")]
    return [os.path.realpath(link) for link in links if link.is_symlink()]
