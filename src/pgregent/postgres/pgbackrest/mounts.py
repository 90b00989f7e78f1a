"""Tells a repository that is not mounted from a new one.

To pgBackRest, both are an empty directory. A stanza in an empty mount point would put backups and
WAL on the primary's own disk, and leave a gap in the real archive. So each member saves the
directories in which any member has seen the stanza, and does not create the stanza there again.
Before the first stanza, only fstab can tell.
"""

import threading
from collections.abc import Generator, Iterable
from contextlib import contextmanager
from pathlib import Path

from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import exists
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.pgbackrest.decisions.stanzas import Stanza
from pgregent.postgres.pgbackrest.stanza import require_call
from pgregent.postgres.system import mounts

_FILE = "stanza-directories.json"
_SAVING = threading.Lock()


def seen_directories(dirs: Directories) -> list[str]:
    """Return the directories in which this member knows that a stanza has been. Blocks."""
    return state_files.load(dirs.state_dir / _FILE, list[str]) or []


def add_directories(dirs: Directories, directories: Iterable[str]) -> None:
    """Save further such directories. Blocks."""
    with _SAVING, _logging_failure():
        seen = set(seen_directories(dirs))
        if new := set(filter(None, directories)) - seen:
            state_files.save(dirs.state_dir / _FILE, seen | new)


async def remember_directory(instance: Instance, stanza: Stanza) -> None:
    """Save where this existing stanza is, unless it is in an object store. Blocks."""
    with _logging_failure():
        add_directories(instance, [await _directory(instance, stanza)])


def missing_mount(directory: Path) -> str:
    """Say why a repository in this directory would be on the wrong disk; empty if nothing suggests
    that. Blocks. Raises OSError."""
    if (place := mounts.unmounted_above(directory)) is None:
        return ""
    return (
        f"nothing is mounted at {place}, although {mounts.FSTAB} lists it: mount pgBackRest's "
        "repository there, or remove that entry"
    )


async def require_new(instance: Instance, stanza: Stanza) -> None:
    """Refuse a missing stanza that a member may have seen, or whose file system is not mounted.
    Blocks. Raises Refused, Unavailable, OSError."""
    if (directory := await _directory(instance, stanza)) and (
        why := missing_mount(Path(directory))
    ):
        raise Refused(f"on {instance.name}, {why}")
    if not exists(path := instance.state_dir / _FILE):
        return
    if not (seen := seen_directories(instance)):
        problem = f"finds no stanza, and cannot read in {path} whether there was one"
    elif directory in seen:
        problem = f"does not find the stanza that was in {directory}"
    else:
        return
    raise Refused(
        f"{instance.name} {problem}: mount the backup repository again; if you have emptied or "
        f"replaced it, run `pgbackrest stanza-create` on {instance.name} as PostgreSQL's user, "
        "with the options of archive_command"
    )


@contextmanager
def _logging_failure() -> Generator[None]:
    """Log a failure of the block, which must not prevent a backup into a stanza that exists."""
    try:
        yield
    except (Refused, Unavailable) as error:
        warn_once(f"could not save the directory of pgBackRest's stanza: {error}")


async def _directory(instance: Instance, stanza: Stanza) -> str:
    """Return the stanza's directory in the first repository; empty for an object store."""
    call = require_call(instance)
    if await call.option("repo-type") not in ("posix", "cifs"):
        return ""
    return str(Path(await call.option("repo-path"), "backup", stanza.name))
