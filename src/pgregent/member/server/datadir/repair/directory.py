"""Moves and clears the data directory that is being repaired, with its parts on other disks.

All functions block, and raise Refused.
"""

import logging
import os
import shutil
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import (
    file_errors,
    fsync_dir,
    list_dir,
    make_dir,
    remove_file,
    write_file,
)
from pgregent.core.errors import Refused
from pgregent.member.server.storage import markers, suspects, tablespaces
from pgregent.postgres.formats import layout
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs.installation import postgres_version
from pgregent.postgres.system import mounts

RECORD_FILE = "repair.json"
OWN_FILES_INFIX = ".before-repair-"
"""Part of the name of the directory with the operator's files. No agent removes it."""
_WAL = "pg_wal"
_RESERVE_FILE = "repair.reserve"
_RESERVE_BYTES = 256 << 10
_UPDATE_RESERVE_BYTES = 5 << 20
"""An update removes nothing first, and is stopped on a disk with less than `room.reserve`."""

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class RepairRecord:
    """What a repair remembers in the state directory, because a method may remove the links."""

    links: dict[str, str]
    """The targets of pg_wal and of the links in pg_tblspc, by their paths in the data directory."""
    inodes: dict[str, int]
    """A directory on the disk of each link, and its inode. A method could remove a marker file."""
    can_update: bool
    """Whether a method is to update the old files. Otherwise they are removed."""
    own_files: str
    """The directory for the files that are not PostgreSQL's."""
    has_moved_own_files: bool = False


def path(dirs: Directories) -> Path:
    data = tablespaces.real_data_dir(dirs)
    return data.with_name(data.name + tablespaces.IN_REPAIR)


def is_unfinished(dirs: Directories) -> bool:
    """Whether a repair has begun, and the member has got no other data since."""
    return path(dirs).exists() and not (dirs.data_dir / "PG_VERSION").exists()


def own_files_place(dirs: Directories) -> Path:
    """Return the directory that has the member's own files during an unfinished repair."""
    kept = Path(read_record(dirs).own_files)
    return kept if kept.exists() else path(dirs)


def check_disks(dirs: Directories) -> None:
    """Refuse a data directory that cannot be renamed, or whose disks are not mounted."""
    data = tablespaces.real_data_dir(dirs)
    with file_errors(f"could not read {data}"):
        inner = (place for place in mounts.mount_points() if place.is_relative_to(data.resolve()))
        if mounted := next(inner, None):
            raise Refused(
                f"cannot repair {data} in place, because a disk is mounted at {mounted}: mount it "
                "elsewhere, and link to it"
            )
        record = _describe(data, can_update=False)
        for link, location in record.links.items():
            if Path(os.path.realpath(location)).is_relative_to(data.resolve()):
                raise Refused(
                    f"cannot repair {data} in place, because {link} links into that directory: "
                    "move its files elsewhere",
                    "inside_data_dir",
                )
        require_disks(dirs, record)


def require_disks(dirs: Directories, record: RepairRecord) -> None:
    """Refuse to write to the mount point of a disk that is away, as after a reboot."""
    with file_errors("could not check the disks", name_file=True):
        for location in record.links.values():
            if away := mounts.unmounted_above(Path(location)):
                raise Refused(f"no disk is mounted at {away}: mount it", "storage_missing")
        for disk, inode in record.inodes.items():
            if not os.path.exists(disk) or os.stat(disk).st_ino != inode:
                raise Refused(
                    f"{disk} is not on the disk on which the repair began: mount that disk, or, if "
                    f"you have replaced it, remove {dirs.state_dir / RECORD_FILE}",
                    "storage_missing",
                )


def reserve_room(dirs: Directories, *, can_update: bool) -> None:
    """Occupy the room for a repair's first steps, so that a full disk refuses it while the data is
    still in place. The content is random, because a file system may compress."""
    size = _UPDATE_RESERVE_BYTES if can_update else _RESERVE_BYTES
    write_file(dirs.state_dir / _RESERVE_FILE, os.urandom(size))


def release_room(dirs: Directories) -> None:
    remove_file(dirs.state_dir / _RESERVE_FILE)


def give_up(dirs: Directories) -> Path | None:
    """End an unfinished repair, because the member has got other data. Return where its files are.
    They are kept like an old data directory, until a later one replaces them."""
    if not (place := path(dirs)).exists():
        return None
    data = tablespaces.real_data_dir(dirs)
    with file_errors(f"could not rename {place}"):
        aside = place.rename(f"{data}.aside-{tablespaces.timestamp_name()}")
        fsync_dir(data.parent)
    remove_file(dirs.state_dir / RECORD_FILE)
    return aside


def take_away(dirs: Directories, *, can_update: bool) -> None:
    data = tablespaces.real_data_dir(dirs)
    place = path(dirs)
    with file_errors(f"could not rename {data} to {place}"):
        if place.exists():  # The member got other data during an earlier repair.
            place.rename(f"{data}.kept-{tablespaces.timestamp_name()}")
        state_files.save(dirs.state_dir / RECORD_FILE, _describe(data, can_update=can_update))
        data.rename(place)
        fsync_dir(data.parent)


def _describe(data: Path, *, can_update: bool) -> RepairRecord:
    found = (link for link in (data / _WAL, *list_dir(data / "pg_tblspc")) if link.is_symlink())
    links = {str(link.relative_to(data)): _target(link) for link in found}
    name = data.name.removesuffix(tablespaces.IN_REPAIR)
    return RepairRecord(
        links=links,
        inodes={str(disk): disk.stat().st_ino for disk in map(_lasting_directory, links.values())},
        can_update=can_update,
        own_files=str(data.with_name(f"{name}{OWN_FILES_INFIX}{tablespaces.timestamp_name()}")),
    )


def _lasting_directory(location: str) -> Path:
    """Return the location, or else the nearest directory above it that a repair leaves in place."""
    own = tablespaces.without_marker(Path(location))
    return next(place for place in (own, *own.parents) if place.exists())


def _target(link: Path) -> str:
    target = os.readlink(link)
    return target if os.path.isabs(target) else os.path.realpath(link)


def read_record(dirs: Directories) -> RepairRecord:
    """Return the record. If it is lost, make a new one from the links that are left."""
    if record := state_files.load(dirs.state_dir / RECORD_FILE, RepairRecord):
        return record
    with file_errors(f"could not read {path(dirs)}"):
        record = _describe(path(dirs), can_update=(path(dirs) / "base").exists())
    state_files.save(dirs.state_dir / RECORD_FILE, record)
    return record


def _change_record(dirs: Directories, **changes: bool) -> None:
    state_files.save(dirs.state_dir / RECORD_FILE, replace(read_record(dirs), **changes))


def move_own_files_out(dirs: Directories, record: RepairRecord) -> None:
    """Keep what exists only here: the operator's files, the configuration, the logs, and the WAL
    that is waiting to be archived."""
    if read_record(dirs).has_moved_own_files:
        return
    place = path(dirs)
    kept = Path(record.own_files)
    with file_errors(f"could not move the operator's files from {place} to {kept}"):
        if not kept.exists():
            make_dir(kept, dirs.owner)
        for entry in list_dir(place):
            # What is there already was saved before a command could bring a backup's version.
            is_saved = os.path.lexists(kept / entry.name)
            if layout.kind_of(entry.name) is not layout.Kind.DATA and not is_saved:
                entry.rename(kept / entry.name)
        _move_unarchived_wal(dirs, record)
        fsync_dir(kept)
        fsync_dir(kept.parent)
    _change_record(dirs, has_moved_own_files=True)
    log.info("moved the files that are not PostgreSQL's data to %s", kept)


def _move_unarchived_wal(dirs: Directories, record: RepairRecord) -> None:
    """Move the WAL that awaits archiving to the member's kept files. Raises OSError."""
    wal = Path(record.links.get(_WAL, path(dirs) / _WAL))
    kept = Path(record.own_files) / _WAL
    statuses = list_dir(wal / "archive_status", "*.ready")
    if not (waiting := [file for status in statuses if (file := wal / status.stem).exists()]):
        return
    for directory in (kept.parent, kept):
        if not directory.exists():
            make_dir(directory, dirs.owner)
    for file in waiting:
        shutil.move(file, kept / file.name, copy_function=_copy_durably)
    for directory in (kept, *kept.parents[:2]):
        fsync_dir(directory)


def _copy_durably(source: str, target: str) -> None:
    """Copy a file and sync the copy, since a move to another disk removes the original next."""
    shutil.copy2(source, target)
    with open(target, "rb") as file:
        os.fsync(file.fileno())
    for directory in Path(target).parents[:3]:
        fsync_dir(directory)


def remove_own_state(dirs: Directories, record: RepairRecord) -> None:
    """Before an update, remove the files that describe the old data and its disks, and give a
    replaced disk its directory."""
    place = path(dirs)
    with file_errors("could not prepare the repair", name_file=True):
        for name in ("backup_label", "tablespace_map", markers.LIST_FILE):
            (place / name).unlink(missing_ok=True)
        for location in map(Path, record.links.values()):
            if not location.exists():
                make_dir(location, dirs.owner)
            for marker in list_dir(location, f"{tablespaces.DISK_MARKER}*"):
                marker.unlink()


def remove_leftovers(instance: Instance, record: RepairRecord) -> None:
    """After an update, remove what a backup does not have and a method may have left: the old WAL,
    the slots, and the tablespaces that the method has dropped or put elsewhere."""
    place = path(instance)
    with file_errors("could not remove the old data", name_file=True):
        for slot in list_dir(place / "pg_replslot"):
            _remove(slot)
        _move_unarchived_wal(instance, record)  # The operator's command has got it in place.
        _clear_wal(instance, record)
        in_use = {os.path.realpath(link) for link in list_dir(place / "pg_tblspc")}
        for location in _tablespaces(record):
            if os.path.realpath(location) not in in_use:
                _remove_tablespace(instance, location)
        if place.stat().st_mode & 0o027:
            place.chmod(0o700)  # PostgreSQL would not start.


def _clear_wal(dirs: Directories, record: RepairRecord) -> None:
    """Leave an empty pg_wal, on the disk that it was on."""
    wal = path(dirs) / _WAL
    location = Path(record.links.get(_WAL, wal))
    if _WAL in record.links or wal.is_symlink():
        _remove(wal)
    if location.is_dir():
        tablespaces.remove_wal(location, keep_directory=True)
    else:
        make_dir(location, dirs.owner)
    make_dir(location / "archive_status", dirs.owner)
    fsync_dir(location)
    if location != wal:
        wal.symlink_to(location)
    fsync_dir(wal.parent)


def put_back(dirs: Directories) -> None:
    """Make the repaired directory the data directory."""
    data = tablespaces.real_data_dir(dirs)
    suspects.clear(dirs)
    with file_errors(f"could not rename {path(dirs)} to {data}"):
        path(dirs).rename(data)
        fsync_dir(data.parent)
    remove_file(dirs.state_dir / RECORD_FILE)


def empty(instance: Instance, record: RepairRecord) -> None:
    """Remove all data. Only the links stay, which show a clone where its parts belong."""
    move_own_files_out(instance, record)
    _change_record(instance, can_update=False)
    place = path(instance)
    with file_errors("could not remove the old data", name_file=True):
        # A failed update may have made directories for the backup's other tablespaces.
        made = (Path(_target(link)) for link in list_dir(place / "pg_tblspc") if link.is_symlink())
        own = [location for location in made if tablespaces.CLONE_MARKER in location.name]
        for location in (*_tablespaces(record), *own):
            _remove_tablespace(instance, location)
        if _WAL in record.links and Path(record.links[_WAL]).is_dir():
            tablespaces.remove_wal(Path(record.links[_WAL]), keep_directory=True)
        for entry in list_dir(place):
            _remove(entry)
        make_dir(place / "pg_tblspc", instance.owner)
        for link, location in record.links.items():
            (place / link).symlink_to(location)


def remove_emptied(dirs: Directories) -> None:
    """Remove what `empty` has left, once the clone is complete."""
    place = path(dirs)
    wal = (place / _WAL).resolve()
    with file_errors(f"could not remove {place}"):
        shutil.rmtree(place)
        if tablespaces.CLONE_MARKER in wal.name and wal.is_dir() and not list_dir(wal):
            wal.rmdir()
    remove_file(dirs.state_dir / RECORD_FILE)


def _tablespaces(record: RepairRecord) -> list[Path]:
    return [Path(location) for link, location in record.links.items() if link != _WAL]


def _remove_tablespace(instance: Instance, location: Path) -> None:
    """Remove this version's files. The location may also hold the operator's, or an upgrade's."""
    major = postgres_version(instance.bin_dir).major
    for pattern in (f"PG_{major}_*", f"{tablespaces.DISK_MARKER}*"):
        for entry in list_dir(location, pattern):
            _remove(entry)
    if tablespaces.CLONE_MARKER in location.name and location.is_dir() and not list_dir(location):
        location.rmdir()


def _remove(entry: Path) -> None:
    if entry.is_dir() and not entry.is_symlink():
        shutil.rmtree(entry)
    else:
        entry.unlink(missing_ok=True)
