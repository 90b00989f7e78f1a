"""Writes and removes files atomically and durably, with PostgreSQL's owner and mode."""

import contextlib
import errno
import os
import pwd
from collections.abc import Generator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from pgregent.core.errors import Refused


@dataclass(frozen=True, slots=True, kw_only=True)
class Owner:
    """The unprivileged user that PostgreSQL runs as when pgregent runs as root."""

    uid: int
    gid: int


def file_error(error: OSError, failure: str) -> Refused:
    """Return a Refused that states the `failure`, its cause, and what the operator can do."""
    match error.errno:
        case errno.ENOSPC | errno.EDQUOT:
            hint = "the disk is full: free some space and try again"
        case errno.EACCES | errno.EPERM:
            hint = f"check that the owner and mode allow access for user {_user_name(os.geteuid())}"
        case errno.EROFS:
            hint = "the file system is read-only: remount it read-write"
        case _:
            hint = "check the path"
    return Refused(f"{failure}: {error.strerror or error}; {hint}")


@contextlib.contextmanager
def file_errors(failure: str, *, name_file: bool = False) -> Generator[None]:
    """Turn an OSError into Refused. `name_file`: append the error's own file name to `failure`."""
    try:
        yield
    except OSError as error:
        raise file_error(error, f"{failure} {error.filename}" if name_file else failure) from error


def _user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


def fsync_dir(path: Path) -> None:
    """Make renames, creations and removals in `path` durable. Raises OSError."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def create_file(path: Path, owner: Owner | None, mode: int = 0o600) -> BinaryIO:
    """Create and open a file that must not exist yet, so that root does not follow a link that
    another user planted. Raises OSError."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        if owner is not None:
            os.fchown(fd, owner.uid, owner.gid)
        if mode != 0o600:
            os.fchmod(fd, mode)
    except OSError:
        os.close(fd)
        raise
    return open(fd, "wb")


def temporary_path(path: Path) -> Path:
    """Return the name that the replacement of `path` has until it is complete."""
    return path.with_name(f".{path.name}.pgregent")


def exists(path: Path) -> bool:
    """Whether the path exists. Raises OSError if unknown, unlike Path.exists."""
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError:
        return False
    return True


def list_dir(directory: Path, pattern: str = "*") -> list[Path]:
    """Return the matching entries, sorted; none if the directory does not exist. Raises Refused if
    it cannot be read, whereas Path.glob would find it empty."""
    with file_errors(f"could not list {directory}"):
        try:
            return sorted(path for path in directory.iterdir() if path.match(pattern))
        except FileNotFoundError, NotADirectoryError:
            return []


def write_file(
    path: Path,
    content: str | bytes,
    owner: Owner | None = None,
    *,
    durably: bool = True,
    mode: int = 0o600,
) -> None:
    """Replace `path` atomically. Raises Refused, and then the old file is unchanged.

    `durably=False` skips fsync, for files that are rewritten at every start.
    """
    data = content.encode("utf-8", "surrogateescape") if isinstance(content, str) else content
    temporary = temporary_path(path)
    try:
        temporary.unlink(missing_ok=True)
        with create_file(temporary, owner, mode) as file:
            file.write(data)
            file.flush()
            if durably:
                os.fsync(file.fileno())
        os.replace(temporary, path)
        if durably:
            fsync_dir(path.parent)
    except OSError as error:
        with contextlib.suppress(OSError):
            temporary.unlink(missing_ok=True)
        raise file_error(error, f"could not write {path}") from error


def overwrite_in_place(path: Path, text: str) -> bool:
    """Overwrite a configuration file in place, padding `text` with empty lines. This needs no free
    disk space. Return True on success."""
    data = text.encode()
    try:
        with open(os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC), "wb", 0) as file:
            size = os.fstat(file.fileno()).st_size
            return len(data) <= size and file.write(data.ljust(size, b"\n")) == size
    except OSError:
        return False


def has_group_access(data_dir: Path) -> bool:
    """True if the data directory was created with initdb --allow-group-access, which lets the group
    read all its files, for example for backups."""
    return data_dir.stat().st_mode & 0o050 == 0o050


def file_mode(data_dir: Path) -> int:
    """Return the mode that PostgreSQL gives to the files in this data directory."""
    return 0o640 if has_group_access(data_dir) else 0o600


def set_owner(path: Path, owner: Owner | None) -> None:
    """Change the owner of `path`, if there is an `owner`. Raises OSError."""
    if owner is not None:
        os.chown(path, owner.uid, owner.gid)


def make_dir(path: Path, owner: Owner | None, mode: int = 0o700) -> None:
    """Create a directory that belongs to `owner`. Raises OSError."""
    path.mkdir(mode=mode)
    if owner is not None:
        os.chown(path, owner.uid, owner.gid, follow_symlinks=False)


def remove_file(path: Path) -> None:
    """Remove `path` durably; a missing file is no error. Raises Refused."""
    with file_errors(f"could not remove {path}"):
        path.unlink(missing_ok=True)
        fsync_dir(path.parent)
