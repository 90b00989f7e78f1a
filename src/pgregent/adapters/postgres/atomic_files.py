"""Writes and removes files atomically and durably, with PostgreSQL's owner and mode."""

import contextlib
import errno
import os
import pwd
from collections.abc import Callable, Generator
from dataclasses import dataclass
from pathlib import Path
from typing import ParamSpec, Protocol, TypeVar

from pgregent.core.errors import Refused


@dataclass(frozen=True, slots=True)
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


def write_file(
    path: Path,
    content: str | bytes,
    owner: Owner | None = None,
    *,
    durably: bool = True,
    group_access: bool = False,
) -> None:
    """Replace `path` atomically, with mode 0600, or 0640 if `group_access`. Raises Refused, and
    then the old file is unchanged.

    `durably=False` skips fsync, for files that are rewritten at every start.
    """
    data = content.encode() if isinstance(content, str) else content
    temporary = path.with_name(f".{path.name}.pgregent")
    try:
        # O_EXCL on a name just removed: root must not follow a link that another user planted.
        temporary.unlink(missing_ok=True)
        fd = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        with open(fd, "wb") as file:
            if owner is not None:
                os.fchown(fd, owner.uid, owner.gid)
            if group_access:
                os.fchmod(fd, 0o640)
            file.write(data)
            file.flush()
            if durably:
                os.fsync(fd)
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


def set_owner(path: Path, owner: Owner | None) -> None:
    """Change the owner of `path`, if there is an `owner`. Raises OSError."""
    if owner is not None:
        os.chown(path, owner.uid, owner.gid)


def remove_file(path: Path) -> None:
    """Remove `path` durably; a missing file is no error. Raises Refused."""
    with file_errors(f"could not remove {path}"):
        path.unlink(missing_ok=True)
        fsync_dir(path.parent)


P = ParamSpec("P")
T = TypeVar("T")


class FileRunner(Protocol):
    """Runs blocking file operations in the server's one file thread."""

    async def __call__(self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T: ...
