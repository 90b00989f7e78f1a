"""Keeps root from running what the user postgres, and so any database superuser, can change."""

import os
import pwd
import stat
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import TypedDict

from pgregent.common.utilities.atomic_files import Owner

_LINKS_MAX = 40


class RunAs(TypedDict, total=False):
    """Arguments of subprocess.Popen."""

    user: int
    group: int
    extra_groups: list[int]


def run_as(program: Path, owner: Owner | None = None) -> RunAs:
    """Return who runs a program: `owner`, or else this user. But root leaves a program that
    postgres can change to postgres."""
    if owner is None and os.geteuid() == 0 and program.parent.parts and changeable_part(program):
        owner = _postgres()
    return {} if owner is None else {"user": owner.uid, "group": owner.gid, "extra_groups": []}


def editor_of(file: Path) -> Owner | None:
    """Return as whom root has to read and replace a file: as postgres, if that user could make the
    path lead to another file."""
    part = changeable_part(file) if os.geteuid() == 0 else None
    is_only_its_content = part == file.resolve()
    return None if part is None or is_only_its_content else _postgres()


def _postgres() -> Owner:
    user = pwd.getpwnam("postgres")
    return Owner(uid=user.pw_uid, gid=user.pw_gid)


@contextmanager
def acting_as(owner: Owner | None) -> Generator[None]:
    """Let root open files and sockets as `owner` within the block, which must start no program.
    This applies to all threads."""
    if owner is None or os.geteuid() != 0:
        yield
        return
    groups = os.getgroups()
    group = os.getegid()
    os.setgroups(os.getgrouplist(pwd.getpwuid(owner.uid).pw_name, owner.gid))
    os.setegid(owner.gid)
    os.seteuid(owner.uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(group)
        os.setgroups(groups)


def changeable_part(path: Path) -> Path | None:
    """Return the first file or directory on the way to `path` that postgres can change, also behind
    symbolic links. Ignores access control lists."""
    try:
        user = pwd.getpwnam("postgres")
    except KeyError:
        return None
    groups = os.getgrouplist(user.pw_name, user.pw_gid)
    here = Path("/")
    rest = list(path.absolute().parts)
    links = 0
    while rest:
        step = Path(os.path.normpath(here / rest.pop(0)))
        try:
            found = step.lstat()
        except OSError:
            return here if here.stat().st_mode & stat.S_IWOTH else None
        is_link = stat.S_ISLNK(found.st_mode)
        writable = found.st_mode & (0o022 if found.st_gid in groups else 0o002)
        is_sticky = stat.S_ISDIR(found.st_mode) and found.st_mode & stat.S_ISVTX
        if found.st_uid == user.pw_uid or (writable and not is_link and not is_sticky):
            return step
        if not is_link:
            here = step
        elif (links := links + 1) <= _LINKS_MAX:
            rest[:0] = step.readlink().parts
    return None
