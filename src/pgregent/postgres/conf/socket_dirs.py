"""Chooses and prepares the directories for a server's Unix sockets, including PostgreSQL's default
one, which local clients use."""

import contextlib
import os
from pathlib import Path

from pgregent.common.utilities.atomic_files import set_owner
from pgregent.postgres.conf import base_settings
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs.environment import may_write


def default_directories(instance: Instance, base: Path) -> str:
    """Return unix_socket_directories as compiled in or as set in the file `base`, without the
    directories where this server could not create its socket and so would not start."""
    found = base_settings.read(instance, base, "unix_socket_directories")
    directories = (directory.strip() for directory in found.split(","))
    return ", ".join(d for d in directories if d and _is_usable(Path(d), instance))


def _is_usable(directory: Path, instance: Instance) -> bool:
    lock = _lock_file(directory, instance)
    try:
        if not may_write(directory, instance.owner):
            return False
        return not lock.exists() or _is_ours(lock, instance) or not _is_holder_alive(lock)
    except OSError, ValueError:
        return False


def prepare(instance: Instance, directories: str) -> None:
    """Create missing directories, as Patroni does, and remove the stale socket files of this data
    directory: if another process has reused their pid, PostgreSQL does not start. Call this only
    while no server runs."""
    for name in directories.split(","):
        directory = Path(name.strip())
        if not directory.is_absolute():
            continue
        with contextlib.suppress(OSError, ValueError):  # PostgreSQL will report the problem.
            if not directory.exists():
                directory.mkdir(parents=True)
                set_owner(directory, instance.owner)
            if _is_ours(lock := _lock_file(directory, instance), instance):
                lock.with_suffix("").unlink(missing_ok=True)
                lock.unlink()


def _lock_file(directory: Path, instance: Instance) -> Path:
    return directory / f".s.PGSQL.{instance.port}.lock"


def _is_holder_alive(lock: Path) -> bool:
    """True if the process in the lock file exists; otherwise PostgreSQL removes the file."""
    return Path(f"/proc/{int(lock.read_text().splitlines()[0])}").exists()


def _is_ours(lock: Path, dirs: Directories) -> bool:
    """True if a server of this data directory wrote the lock file."""
    lines = lock.read_text().splitlines()
    return os.path.realpath(lines[1]) == os.path.realpath(dirs.data_dir) if lines[1:] else False
