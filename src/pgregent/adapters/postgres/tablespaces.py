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

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.atomic_files import refusing, remove_file, set_owner, write_file
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.errors import Refused
from pgregent.ports.postgres import Upstream

MARK = "pgregent-copy-"
"""Part of the name of each directory that this module creates."""
PLACES = "copy.places"
"""The file in the state directory that lists the newest clone's directories on other disks."""
_WAL = re.compile(
    r"[0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?|[0-9A-F]{8}\.history|xlogtemp\.\d+"
    r"|archive_status|summaries"
)
"""The names of what PostgreSQL keeps in pg_wal."""


@dataclass(frozen=True, slots=True)
class Move:
    """A tablespace's directory on the upstream (`upstream_dir`) and in the clone (`local_dir`)."""

    there: str
    here: Path


def now_as_name() -> str:
    """Return the current time for use in a directory name; names sort by time, to the
    microsecond."""
    return datetime.now().strftime("%Y%m%dT%H%M%S%f")


def home(config: ServerConfig) -> Path:
    """Return the real data directory, to which `data_dir` may be a symbolic link."""
    data = config.data_dir
    return data.resolve() if data.is_symlink() else data


def irreplaceable(data_dir: Path) -> str:
    """Return why a clone cannot replace the data directory; empty if it can."""
    if not os.path.ismount(os.path.realpath(data_dir)):
        return ""
    return (
        f"postgresql.data_dir: {data_dir} is a mount point, so the agent cannot replace it with "
        f"a clone: use a subdirectory, such as {data_dir}/data"
    )


async def options(config: ServerConfig, source: Upstream) -> tuple[str, ...]:
    """Create the directories that a clone of `upstream` needs on other disks, and return the
    pg_basebackup options that use them. Raises Refused, Unavailable."""
    stamp = now_as_name()
    server = sql.Server(source.host, source.port)
    async with sql.session(server, config.visitor, timeout=5.0) as conn:
        spaces = await status_queries.tablespaces(conn)
        moves = [await _move(config, source, conn, space) for space in spaces]
    return await asyncio.to_thread(_prepare, config, moves, stamp)


def _prepare(config: ServerConfig, moves: Sequence[Move], stamp: str) -> tuple[str, ...]:
    wal = home(config) / "pg_wal"
    waldir = _beside(wal.resolve(), stamp) if wal.is_symlink() else None
    made = [move.here for move in moves] + ([waldir] if waldir else [])
    if made:
        write_file(config.state_dir / PLACES, "".join(f"{place}\n" for place in made))
    for place in made:
        with refusing("could not create directory", place):
            place.mkdir(mode=0o700)
            set_owner(place, config.owner)
    mappings = (f"{_escaped(move.there)}={_escaped(str(move.here))}" for move in moves)
    return (
        *(f"--tablespace-mapping={mapping}" for mapping in mappings),
        *([f"--waldir={waldir}"] if waldir else []),
    )


async def _move(
    config: ServerConfig, source: Upstream, conn: sql.Connection, space: status_queries.Tablespace
) -> Move:
    """Choose a tablespace's directory in the clone: below its current location on this member, or
    else below its path on the upstream. Raises Refused, Unavailable."""
    there = _without_mark(Path(space.location))
    here, sign = await asyncio.to_thread(_signed, config, source, space)
    try:
        shared = await status_queries.sees_file(conn, str(there / sign.name))
    finally:
        await asyncio.to_thread(sign.unlink)
    if shared:
        raise Refused(
            f"{source.name} has the tablespace {space.name} in {there}, and this member would "
            "write to the same directory: members on one machine cannot share a tablespace; give "
            "each member its own machine or mount, or drop the tablespace"
        )
    # The name is short because pg_basebackup fails on a location of over 99 characters.
    return Move(space.location, here / f"{MARK}{uuid.uuid4().hex[:8]}")


def _signed(
    config: ServerConfig, source: Upstream, space: status_queries.Tablespace
) -> tuple[Path, Path]:
    """Return the tablespace's location on this member, and a new probe file in it. If the upstream
    sees that file, both members use the same directory. Raises Refused."""
    link = home(config) / "pg_tblspc" / str(space.oid)
    here = _without_mark(Path(os.readlink(link) if link.is_symlink() else space.location))
    if here.resolve().is_relative_to(home(config).resolve()):
        raise Refused(
            f"the tablespace {space.name} is in {here}, inside the data directory that a clone "
            "replaces: move its tables to a tablespace elsewhere, and drop it"
        )
    if not here.is_dir():
        raise Refused(
            f"{source.name} has the tablespace {space.name} in {space.location}, and there is no "
            f"directory {here} on this machine: create it or mount its disk, and make "
            "PostgreSQL's user its owner"
        )
    sign = here / f".{MARK}{uuid.uuid4().hex}"
    with refusing("could not write to", here):
        sign.touch()
    return here, sign


def _without_mark(place: Path) -> Path:
    """Return the location that the operator chose: a clone has its own directory below that."""
    return place.parent if place.name.startswith(MARK) else place


def _beside(place: Path, stamp: str) -> Path:
    """Return a new path on the same disk: next to `path`, or inside it if it is a mount point."""
    place = _without_mark(place)
    if os.path.ismount(place):
        return place / f"{MARK}{stamp}"
    return place.with_name(f"{place.name.split(f'.{MARK}')[0]}.{MARK}{stamp}")


def _escaped(path: str) -> str:
    return path.replace("=", "\\=")


def remove_abandoned(config: ServerConfig) -> None:
    """Remove the newest clone's directories, unless that clone was installed."""
    try:
        places = (config.state_dir / PLACES).read_text().splitlines()
    except FileNotFoundError:
        return
    kept = _linked(config)
    for place in places:
        if MARK in Path(place).name and os.path.realpath(place) not in kept:
            shutil.rmtree(place, ignore_errors=True)
    keep(config)


def keep(config: ServerConfig) -> None:
    """Keep the newest clone's directories, because the clone has been installed."""
    remove_file(config.state_dir / PLACES)


def remove_whole(config: ServerConfig, aside: Path) -> None:
    """Remove an old data directory, with its WAL and the tablespace directories that this module
    created. A tablespace's data from before the first clone is directly in its location, and stays:
    another server on this machine may use that directory."""
    outside = [Path(place) for place in _targets(aside)]
    wal = Path(os.path.realpath(aside / "pg_wal")) if (aside / "pg_wal").is_symlink() else None
    shutil.rmtree(aside, ignore_errors=True)
    kept = _linked(config) | set(_targets(home(config).with_name(f"{home(config).name}.new")))
    for place in outside:
        if str(place) in kept:
            continue
        if MARK in place.name:
            _remove(place)
        elif place == wal and place.is_dir():
            _remove_wal(place)


def _remove_wal(place: Path) -> None:
    """Remove PostgreSQL's files from a directory that the operator made and may use for more."""
    for child in place.iterdir():
        if _WAL.fullmatch(child.name):
            _remove(child)
    with contextlib.suppress(OSError):
        place.rmdir()


def _remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path, ignore_errors=True)
    else:
        path.unlink(missing_ok=True)


def _linked(config: ServerConfig) -> set[str]:
    """Return the link targets of the data directory and of the old ones that were set aside."""
    data = home(config)
    return {p for d in (data, *data.parent.glob(f"{data.name}.aside-*")) for p in _targets(d)}


def _targets(data_dir: Path) -> list[str]:
    links = [data_dir / "pg_wal", *(data_dir / "pg_tblspc").glob("*")]
    return [os.path.realpath(link) for link in links if link.is_symlink()]
