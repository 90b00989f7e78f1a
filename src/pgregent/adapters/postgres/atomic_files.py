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


def refusal(error: OSError, doing: str) -> Refused:
    """What the operator can do about `error`, which happened while `doing` something."""
    match error.errno:
        case errno.ENOSPC | errno.EDQUOT:
            hint = "the disk is full: free some space and try again"
        case errno.EACCES | errno.EPERM:
            hint = f"user {_user_name(os.geteuid())} may not: check the owner and the mode"
        case errno.EROFS:
            hint = "the file system is read-only: mount it writable"
        case _:
            hint = "check the path"
    return Refused(f"{doing}: {error.strerror or error}; {hint}")


@contextlib.contextmanager
def refusing(failure: str, path: Path | None = None) -> Generator[None]:
    """Turn an OSError into Refused; the message names `path`, or else the error's own file."""
    try:
        yield
    except OSError as error:
        raise refusal(error, f"{failure} {path or error.filename}") from error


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
    group_reads: bool = False,
) -> None:
    """Replace `path` atomically, mode 0600, or 0640 if `group_reads`. Raises Refused, and then the
    old file is unchanged.

    `durably=False` is for files that are written at every start: a sync would only cost time.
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
            if group_reads:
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
        raise refusal(error, f"cannot write {path}") from error


def overwrite(path: Path, text: str) -> bool:
    """Put `text` into the blocks that a configuration file has, padded with empty lines. That needs
    no free space. Returns whether it was done."""
    data = text.encode()
    try:
        with open(os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC), "wb", 0) as file:
            size = os.fstat(file.fileno()).st_size
            return len(data) <= size and file.write(data.ljust(size, b"\n")) == size
    except OSError:
        return False


def group_reads(data_dir: Path) -> bool:
    """Whether the data directory was made with initdb's option --allow-group-access: the group may
    then read all files in it, for example to back them up."""
    return data_dir.stat().st_mode & 0o050 == 0o050


def set_owner(path: Path, owner: Owner | None) -> None:
    """Change the owner of `path`, if there is an `owner`. Raises OSError."""
    if owner is not None:
        os.chown(path, owner.uid, owner.gid)


def remove_file(path: Path) -> None:
    """Remove `path` durably; absent is fine. Raises Refused."""
    with refusing("cannot remove", path):
        path.unlink(missing_ok=True)
        fsync_dir(path.parent)


P = ParamSpec("P")
T = TypeVar("T")


class Files(Protocol):
    """Does blocking work on files in the one thread that each server has for such work."""

    async def __call__(self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T: ...
