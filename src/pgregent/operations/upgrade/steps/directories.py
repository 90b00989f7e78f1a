"""The directories of an upgrade. All functions block, and can be repeated after an interruption.

The new cluster is built next to the data directory, and shares the files of its tables with the old
one by hard links. Until the upgrade is committed, nothing writes to these files, and `revert` can
remove the new cluster. After that, `install` makes it the data directory, and leaves the old names
of the shared files where no program writes to them.
"""

import contextlib
import ctypes
import json
import os
import shutil
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import (
    file_errors,
    fsync_dir,
    has_group_access,
    list_dir,
    remove_file,
    set_owner,
)
from pgregent.core.errors import Refused
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.formats.layout import Kind, kind_of
from pgregent.postgres.instance import Directories
from pgregent.postgres.system.mounts import mount_points
from pgregent.postgres.wal.control_file import read_system_id

PLAN_FILE = "upgrade.json"
MOVED_FILE = "upgrade.moved"
"""In the state directory. The second lists what `install` moves into the new cluster."""
_CONTROL = "global/pg_control"
_DISABLED_CONTROL = "global/pg_control.old"
_RETIRED = "pgsql_tmp.upgrade-old."
"""Prefix of the old version's directory in a tablespace. pg_rewind would overwrite its files, and
with them the new version's. What begins with `pgsql_tmp` it never copies, and at most unlinks. The
location may be a mount point, so the directory cannot leave it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DirectoryPlan:
    """What this member creates for the upgrade `id`, besides `new_dir`: a directory of version
    `major` in each of `tablespaces`, and `wal_dir` if pg_wal is a link. `complete`: all of that is
    on disk."""

    id: int
    major: int
    tablespaces: list[str]
    wal_dir: str
    complete: bool = False


def new_dir(dirs: Directories) -> Path:
    data = tablespaces.real_data_dir(dirs).absolute()
    return data.with_name(f"{data.name}.upgrade-new")


def old_dir(dirs: Directories) -> Path:
    """Return where the old data directory is kept until the operator finishes the upgrade."""
    data = tablespaces.real_data_dir(dirs).absolute()
    return data.with_name(f"{data.name}.upgrade-old")


def tablespace_links(data_dir: Path) -> list[Path]:
    return list_dir(data_dir / "pg_tblspc")


def obstacles(dirs: Directories, major: int) -> list[str]:
    """Return what keeps this member's directories from being upgraded, with the remedies."""
    data = tablespaces.real_data_dir(dirs).resolve()
    mounts = mount_points()
    found = [
        f"{path} is a mount point, and cannot be renamed: mount that disk elsewhere, and link to it"
        for path in (data, *data.iterdir())
        if path in mounts
    ]
    # Moving a directory changes its entry "..".
    changed = [data.parent, *(p for p in data.iterdir() if p.is_dir() and not p.is_symlink())]
    if wal_dir := tablespaces.new_wal_dir(data):
        changed.append(wal_dir.parent)
    found += [
        f"the agent cannot write to {path}, which the upgrade changes: change its owner or mode"
        for path in changed
        if not os.access(path, os.W_OK)
    ]
    if old_dir(dirs).exists():
        found.append(f"{old_dir(dirs)} exists: run `pgregent upgrade --finish`, or move it away")
    taken = [new_dir(dirs)] if new_dir(dirs).exists() else []
    for link in tablespace_links(data):
        taken += link.resolve().glob(f"PG_{major}_*")
        if link.resolve().is_relative_to(data):
            found.append(
                f"the tablespace in {link.resolve()} is inside the data directory: move its tables "
                "to a tablespace elsewhere, and drop it"
            )
    return found + [
        f"{path} exists, and the upgrade needs that name: move it away" for path in taken
    ]


def read_plan(dirs: Directories) -> DirectoryPlan | None:
    path = dirs.state_dir / PLAN_FILE
    try:
        found = json.loads(path.read_bytes())
        return DirectoryPlan(**{name: found[name] for name in DirectoryPlan.__slots__})
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise Refused(f"could not read {path} ({error!r}): restore it, or move it away") from error


def begin(dirs: Directories, upgrade_id: int, major: int) -> DirectoryPlan:
    """Create the empty `new_dir`, and a directory for its WAL if that is on another disk."""
    revert(dirs)
    data = tablespaces.real_data_dir(dirs)
    with file_errors("could not read", name_file=True):
        if found := obstacles(dirs, major):
            raise Refused(found[0])
    wal_dir = str(tablespaces.new_wal_dir(data) or "")
    plan = DirectoryPlan(
        id=upgrade_id,
        major=major,
        tablespaces=[str(p.resolve()) for p in tablespace_links(data)],
        wal_dir=wal_dir,
    )
    state_files.save(dirs.state_dir / PLAN_FILE, plan)
    with file_errors("could not create", name_file=True):
        for path in (new_dir(dirs), *([Path(wal_dir)] if wal_dir else [])):
            make_dir(dirs, path)
    return plan


def make_dir(dirs: Directories, path: Path) -> None:
    """Create a directory with the data directory's owner and mode. Raises OSError."""
    path.mkdir(mode=0o700)
    if has_group_access(dirs.data_dir):
        path.chmod(0o750)
    set_owner(path, dirs.owner)


def complete(dirs: Directories) -> None:
    """Sync the new cluster, and record that it can be installed."""
    plan = read_plan(dirs)
    assert plan is not None
    with file_errors("could not sync", name_file=True):
        places = filter(None, (str(new_dir(dirs)), plan.wal_dir, *plan.tablespaces))
        for place in {os.stat(place).st_dev: place for place in places}.values():
            _sync_file_system(place)
    state_files.save(dirs.state_dir / PLAN_FILE, replace(plan, complete=True))


def _sync_file_system(path: str) -> None:
    """Sync the path's file system, which is much faster than an fsync for each of its files."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        if ctypes.CDLL(None, use_errno=True).syncfs(fd):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), path)
    finally:
        os.close(fd)


def revert(dirs: Directories) -> None:
    """Remove the new cluster unless it is installed, and make the old one usable again."""
    if (plan := read_plan(dirs)) is None:
        return
    data = tablespaces.real_data_dir(dirs)
    with file_errors("could not undo the upgrade of", name_file=True):
        if _major(data) != plan.major:
            _move_back(dirs)
            if (data / _DISABLED_CONTROL).exists() and not (data / _CONTROL).exists():
                (data / _DISABLED_CONTROL).rename(data / _CONTROL)
                fsync_dir(data / "global")
            created = [p for t in plan.tablespaces for p in Path(t).glob(f"PG_{plan.major}_*")]
            for path in (
                *created,
                *([Path(plan.wal_dir)] if plan.wal_dir else []),
                new_dir(dirs),
            ):
                if path.exists():
                    shutil.rmtree(path)
                    fsync_dir(path.parent)
    remove_file(dirs.state_dir / MOVED_FILE)
    remove_file(dirs.state_dir / PLAN_FILE)


def _moved(dirs: Directories) -> list[str]:
    path = dirs.state_dir / MOVED_FILE
    return json.loads(path.read_bytes()) if path.exists() else []


def _move_back(dirs: Directories) -> None:
    """Undo an interrupted `install`, which has moved the operator's files into the new cluster."""
    data = tablespaces.real_data_dir(dirs)
    new = new_dir(dirs)
    if not (names := _moved(dirs)):
        return
    if not data.exists() and old_dir(dirs).exists():
        old_dir(dirs).rename(data)
        fsync_dir(data.parent)
    for name in names:
        if os.path.lexists(new / name):
            (new / name).rename(data / name)
    fsync_dir(data)


def install(dirs: Directories, upgrade_id: int) -> None:
    """Make the new cluster the data directory, if it is complete. The configuration and the
    operator's other files move along."""
    plan = read_plan(dirs)
    data = tablespaces.real_data_dir(dirs)
    new = new_dir(dirs)
    if plan is None or not plan.complete or plan.id != upgrade_id:
        return
    with file_errors("could not rename", name_file=True):
        if new.exists() and data.exists():
            if (data / _CONTROL).exists():
                # As pg_upgrade does: a server of the old version would corrupt the shared files.
                (data / _CONTROL).rename(data / _DISABLED_CONTROL)
                fsync_dir(data / "global")
            names = [p.name for p in data.iterdir() if kind_of(p.name) is not Kind.DATA]
            names = [name for name in names if not os.path.lexists(new / name)]
            state_files.save(dirs.state_dir / MOVED_FILE, [*_moved(dirs), *names])
            for name in names:
                (data / name).rename(new / name)
            fsync_dir(new)
            data.rename(old_dir(dirs))
        if new.exists():
            new.rename(data)
        fsync_dir(data.parent)
        for link in tablespace_links(old := old_dir(dirs)):
            for path in list(link.glob(f"PG_{_major(old)}_*")):
                path.rename(link / f"{_RETIRED}{path.name}")
            fsync_dir(link)
    remove_file(dirs.state_dir / MOVED_FILE)
    remove_file(dirs.state_dir / PLAN_FILE)


def remove_old(dirs: Directories, major: int) -> None:
    """Remove the old cluster's directories, also those on other disks. The cluster now has version
    `major`."""
    old = old_dir(dirs)
    data = dirs.data_dir
    removed = old.with_name(f"{old.name}.removed")
    with file_errors("could not remove", name_file=True):
        if (old / _DISABLED_CONTROL).exists():
            patterns = [f"{_RETIRED}PG_{(before := _major(old))}_*"]
            if before not in (major, _major(data)):
                # Release 0.2.0 kept this name, and its rewinds copied that directory to clones.
                patterns.append(f"PG_{before}_*")
            for link in (*tablespace_links(old), *tablespace_links(data)):
                for path in [p for pattern in patterns for p in link.glob(pattern)]:
                    shutil.rmtree(path.resolve())
            if (wal := old / "pg_wal").is_symlink() and wal.exists():
                tablespaces.remove_wal(wal.resolve())
            old.rename(removed)
        if removed.exists():
            shutil.rmtree(removed)


def system_id(dirs: Directories) -> str:
    """Return the data directory's system identifier, whatever its version; empty if it has none."""
    for name in (_CONTROL, _DISABLED_CONTROL):
        with contextlib.suppress(FileNotFoundError):
            return str(read_system_id(dirs.data_dir / name))
    return ""


def _major(data_dir: Path) -> int:
    try:
        return int((data_dir / "PG_VERSION").read_text())
    except FileNotFoundError:
        return 0
