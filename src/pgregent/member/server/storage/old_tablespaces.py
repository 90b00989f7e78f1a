"""Moves the tablespaces of a data directory that was set aside out of the operator's locations.

A member's first clone lies below each location, next to the old `PG_…` directory. A link to the
location would reach those stale tables. So they move into a directory like a clone's, to which the
old data directory then links, and which is removed with it. All functions block.
"""

import hashlib
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import exists, fsync_dir, make_dir
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.storage.parts import Marker
from pgregent.member.server.storage import contents, markers, tablespaces, users
from pgregent.member.server.storage.markers import KnownPart
from pgregent.postgres.instance import Directories


def move_out_of_reach(dirs: Directories, aside: Path) -> None:
    """Move those tablespaces that belong to `aside` alone, or finish an interrupted move. What
    stays is reported once `aside` is gone; see `stale_copies`."""
    for link in users.links_of(aside):
        try:
            if tablespaces.CLONE_MARKER not in link.resolve().name:
                _move(dirs, aside, link)
        except OSError as error:
            warn_once(f"could not move the old tablespace of {link} out of its location: {error}")


def _move(dirs: Directories, aside: Path, link: Path) -> None:
    location = link.resolve()
    pattern = f"PG_{(aside / 'PG_VERSION').read_text().strip()}_*"
    listed = markers.read_list(replace(dirs, data_dir=aside))
    known = listed.get(f"pg_tblspc/{link.name}", KnownPart(location="", has_data=True))
    # After an interruption, the name leads to what has been moved already.
    digest = hashlib.sha256(f"{aside.name}/{link.name}".encode()).hexdigest()
    copy = location / f"{tablespaces.CLONE_MARKER}{digest[:8]}"
    if not any(copy.glob(pattern)):
        found = list(location.glob(pattern))
        if len(found) != 1 or not _belongs_only_to(dirs, aside, known, old := found.pop()):
            return
        with suppress(FileExistsError):
            make_dir(copy, dirs.owner, location.stat().st_mode & 0o750)
        old.rename(copy / old.name)
    for name in markers.files_of(known):
        if exists(location / name):
            (location / name).rename(copy / name)
    fsync_dir(copy)
    fsync_dir(location)
    # PostgreSQL would take an extra entry in pg_tblspc for a tablespace.
    new_link = aside / f"{tablespaces.DISK_MARKER}link"
    new_link.unlink(missing_ok=True)
    new_link.symlink_to(link.readlink() / copy.name)
    new_link.replace(link)
    fsync_dir(link.parent)


def _belongs_only_to(dirs: Directories, aside: Path, known: KnownPart, directory: Path) -> bool:
    """False if this is another disk than the old server used, or if anybody else may use it."""
    others = (one for one in users.own_data_dirs(dirs) if one.name != aside.name)
    set_aside_at = aside.stat().st_ctime
    return not (
        directory.is_symlink()
        or markers.check(known, str(directory.parent)) in (Marker.ABSENT, Marker.OUTDATED)
        or any(users.may_use(one, directory) for one in others)
        or users.is_used_by_a_server(directory)
        or contents.last_write(directory) > set_aside_at
    )
