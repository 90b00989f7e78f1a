"""Keeps what root reads or runs on a host out of the reach of the user postgres."""

import os
import pwd
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner, file_errors, write_file
from pgregent.common.utilities.root_safety import changeable_part
from pgregent.core.errors import Refused
from pgregent.setup.hosts.merge import Update, read_text
from pgregent.setup.hosts.services import PGBACKREST, SHELL
from pgregent.setup.hosts.step import Step

_OF_ROOT = (SHELL, "agent.yml", PGBACKREST)
"""Root's shell or commands use these, so their service may only read them."""


def owner_of(user: str) -> Owner:
    """Return the user's IDs. Raises Refused."""
    try:
        found = pwd.getpwnam(user)
    except KeyError:
        raise Refused(f"the user {user} does not exist: reinstall its package") from None
    return Owner(uid=found.pw_uid, gid=found.pw_gid)


def access(file: str, user: str | None) -> tuple[Owner | None, int]:
    """Return the owner and mode of a file that `user` reads; None is everybody."""
    if user is None:
        return None, 0o644
    owner = owner_of(user)
    return (Owner(uid=0, gid=owner.gid), 0o640) if file in _OF_ROOT else (owner, 0o600)


def require_protected(path: Path, *, but_itself: bool = False) -> None:
    """Raise Refused if postgres can change what the path leads to."""
    part = changeable_part(path)
    if part is not None and not (but_itself and part == Path(os.path.realpath(path))):
        raise Refused(
            f"root would use {path}, but the user postgres can change {part}: check what is in "
            "it, then make root its owner and remove other users' write access"
        )


def is_exposed(file: str, path: Path) -> bool:
    """Return whether a file that should be root's is not, as earlier releases installed it."""
    return file in _OF_ROOT and path.exists() and changeable_part(path) is not None


def take_over(file: str, user: str | None, update: Update) -> Iterator[Step]:
    """Replace an exposed file, because a process of postgres may still have it open."""
    path = update.path.resolve()
    current = read_text(update.path) or ""
    text = f"make root the owner of {update.path}"
    if current not in (read_text(update.base), update.generated):
        if file == SHELL:
            kept = path.with_name(f"{path.name}.untrusted")
            yield Step(
                f"move the changed {path}, which postgres could edit, to {kept}",
                partial(write_file, kept, current),
            )
        else:
            text += f"; postgres could edit it, so first check `diff {update.base} {update.path}`"
    owner, _ = access(file, user)
    yield Step(text, partial(write_file, path, update.text, owner, mode=0o640))


def as_postgres(*command: str | Path) -> subprocess.CompletedProcess[str]:
    owner = owner_of("postgres")
    return subprocess.run(
        ("env", *command),  # It turns a program that cannot be run into an exit code.
        cwd="/",
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
        user=owner.uid,
        group=owner.gid,
        extra_groups=os.getgrouplist("postgres", owner.gid),
    )


def create_for_postgres(directory: Path) -> None:
    """Create a directory that only postgres can use. Raises Refused."""
    if changeable_part(directory.parent):
        # Root would follow the links of postgres.
        if (done := as_postgres("mkdir", "-m", "0700", directory)).returncode:
            raise Refused(f"{done.stderr.strip()}: create it yourself, owned by postgres")
        return
    owner = owner_of("postgres")
    with file_errors(f"could not create {directory}"):
        directory.mkdir(0o700)
        os.chown(directory, owner.uid, owner.gid)
