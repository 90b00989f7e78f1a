"""The bundle: what a standby needs to build the primary's new cluster from its own files.

It has the files that pg_upgrade has created, which are mainly catalogs. For each relation that
pg_upgrade has linked, it has only the old and the new name. A standby that has replayed the old
primary's last checkpoint links its own forks and segments of that relation. Their sizes may differ
from the primary's, as on any standby: free space maps and unused pages are not replicated.

Each entry is a line of JSON; a file's content follows its line. All functions block.
"""

import json
import os
import re
from collections import defaultdict
from collections.abc import Callable, Container, Iterator
from pathlib import Path, PurePosixPath
from typing import IO

from pgregent.common.utilities.atomic_files import create_file, file_errors, file_mode
from pgregent.core.errors import Refused
from pgregent.operations.upgrade.steps import directories
from pgregent.postgres.instance import Directories

_RELATION_FILE = re.compile(r"(\d+)(_fsm|_vm|_init)?(\.\d+)?")
_COPY_BYTES = 1 << 20


def write(dirs: Directories, major: int, checksum_version: int, target: Path) -> None:
    """Describe the new cluster that pg_upgrade has made from the data directory."""
    old = dirs.data_dir
    new = directories.new_dir(dirs)
    with file_errors("could not pack", name_file=True), create_file(target, None) as out:
        old_names = {
            _inode(old / folder / name): f"{folder}/{name}"
            for folder, names in _walk(old, dirs.major)
            for name in names
            if name.isdigit()
        }
        _write_entry(out, "checksums", checksum_version)
        for folder, names in _walk(new, major):
            _write_entry(out, "dir", folder)
            is_database = folder.startswith(("base/", "pg_tblspc/"))
            unlogged = {n.removesuffix("_init") for n in names if n.endswith("_init")}
            first_segments = (n for n in names if is_database and n.isdigit())
            inodes = {name: _inode(new / folder / name) for name in first_segments}
            linked = {
                name: old_names[inode] for name, inode in inodes.items() if inode in old_names
            }
            for name in names:
                found = _RELATION_FILE.fullmatch(name) if is_database else None
                relation = found[1] if found and found[2] != "_init" else ""
                if relation in unlogged:
                    continue  # A standby has only the initialization fork.
                if name in linked:
                    _write_entry(out, "link", f"{folder}/{name}", linked[name])
                elif relation not in linked:
                    with open(new / folder / name, "rb") as file:
                        size = os.fstat(file.fileno()).st_size
                        _write_entry(out, "file", f"{folder}/{name}", size)
                        _copy(file, out, size)
        _write_entry(out, "end")


def _walk(data_dir: Path, major: int) -> Iterator[tuple[str, list[str]]]:
    """Yield each directory's relative path and its files, parents first. A tablespace's location
    may have directories of other versions."""
    roots = [data_dir, *([data_dir / "pg_wal"] if (data_dir / "pg_wal").is_symlink() else [])]
    links = directories.tablespace_links(data_dir)
    roots += [path for link in links for path in link.glob(f"PG_{major}_*")]
    for root in roots:
        for folder, _, names in os.walk(root, onerror=_raise):
            yield os.path.relpath(folder, data_dir), sorted(names)


def _raise(error: OSError) -> None:
    if not isinstance(error, PermissionError):  # An operator's directory, such as lost+found.
        raise error


def _inode(path: Path) -> tuple[int, int]:
    found = path.lstat()
    return found.st_dev, found.st_ino


def _write_entry(out: IO[bytes], *fields: object) -> None:
    out.write(json.dumps(fields).encode() + b"\n")


def _copy(source: IO[bytes], target: IO[bytes], size: int) -> None:
    while size:
        if not (data := source.read(min(size, _COPY_BYTES))):
            raise Refused("the upgrade's bundle is incomplete")
        size -= target.write(data)


def unpack(
    dirs: Directories,
    source: Path,
    checksum_version: int,
    wal_dir: str,
    slots: Container[str],
    *,
    on_entry: Callable[[], None],
) -> None:
    """Fill the empty `new_dir` from the bundle and this standby's own files. Of the primary's
    replication slots, take only `slots`."""
    old = dirs.data_dir
    new = directories.new_dir(dirs)
    mode = file_mode(old)
    with file_errors("could not link or create", name_file=True), open(source, "rb") as bundle:
        own = _relation_files(dirs)
        while (entry := json.loads(bundle.readline() or "[]")) != ["end"]:
            on_entry()
            match entry:
                case ["checksums", int(theirs)] if theirs != checksum_version:
                    raise Refused("data checksums are enabled on only one of primary and standby")
                case ["checksums", _] | ["dir", "."]:
                    pass
                case ["dir", str(name)] if _is_wanted(name, slots):
                    _make_dir(dirs, name, wal_dir)
                case ["dir", _]:
                    pass
                case ["link", str(name), str(old_name)] if "" in own.get(old_name, ()):
                    for suffix in own[old_name]:
                        os.link(f"{old}/{old_name}{suffix}", f"{_inside(new, name)}{suffix}")
                case ["link", _, str(old_name)]:
                    raise Refused(
                        f"{old / old_name} is missing on this standby", "relation_missing"
                    )
                case ["file", str(name), int(size)] if _is_wanted(name, slots):
                    with create_file(_inside(new, name), dirs.owner, mode) as file:
                        _copy(bundle, file, size)
                case ["file", _, int(size)]:
                    bundle.seek(size, os.SEEK_CUR)
                case _:
                    raise Refused("the upgrade's bundle is incomplete, or from another release")


def _relation_files(dirs: Directories) -> dict[str, list[str]]:
    """Map the path of each relation to the suffixes of its files, except the init fork's."""
    found = defaultdict[str, list[str]](list)
    for folder, names in _walk(dirs.data_dir, dirs.major):
        for name in names:
            if (parts := _RELATION_FILE.fullmatch(name)) and parts[2] != "_init":
                found[f"{folder}/{parts[1]}"].append(name.removeprefix(parts[1]))
    return found


def _is_wanted(name: str, slots: Container[str]) -> bool:
    parts = name.split("/")
    return parts[0] != "pg_replslot" or len(parts) == 1 or parts[1] in slots


def _make_dir(dirs: Directories, name: str, wal_dir: str) -> None:
    """Create a directory. pg_wal and tablespaces stay on this member's own disks."""
    path = _inside(directories.new_dir(dirs), name)
    if name == "pg_wal" and wal_dir:
        path.symlink_to(wal_dir)
        return
    if not path.parent.exists():  # The link to a tablespace.
        path.parent.symlink_to((dirs.data_dir / name).parent.resolve(strict=True))
    directories.make_dir(dirs, path)


def _inside(root: Path, name: str) -> Path:
    path = PurePosixPath(name)
    if path.is_absolute() or ".." in path.parts:
        raise Refused(f"the upgrade's bundle names {name!r}, outside the data directory")
    return root / path
