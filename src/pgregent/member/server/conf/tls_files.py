"""Preserves the files that identify a member's host, such as its TLS certificate and key, when its
data is rewound, cloned, repaired or restored.
"""

import contextlib
import os
import stat
from collections.abc import Generator
from pathlib import Path

from pgregent.common.utilities.atomic_files import (
    file_errors,
    fsync_dir,
    make_dir,
    remove_file,
    write_file,
)
from pgregent.common.utilities.parameter_names import HOST_FILES
from pgregent.postgres.instance import Directories, Instance

BACKUP_DIR = "own-files"
"""The subdirectory of the state directory that holds the files until they are restored."""


def paths(instance: Instance) -> dict[str, Path]:
    """Return the file of each parameter in HOST_FILES, if it is in or below the data directory."""
    data = Path(os.path.realpath(instance.data_dir))
    found: dict[str, Path] = {}
    for name, default in HOST_FILES.items():
        # Kerberos allows a type before the path.
        given = data / instance.parameters.get(name, default).removeprefix("FILE:")
        path = Path(os.path.realpath(given.parent), given.name)
        if data in path.parents:
            found[name] = instance.data_dir / path.relative_to(data)
    return found


def save(instance: Instance) -> None:
    """Back up the files, unless an interrupted rewind or clone has done so. Raises Refused."""
    kept = instance.state_dir / BACKUP_DIR
    for name, path in paths(instance).items():
        if path.is_file() and not path.is_symlink() and not (kept / name).exists():
            kept.mkdir(mode=0o700, exist_ok=True)
            write_file(kept / name, path.read_bytes())


def restore(instance: Instance) -> None:
    """Restore the saved files over those that came from the upstream. Raises Refused."""
    for name, path in paths(instance).items():
        if (kept := instance.state_dir / BACKUP_DIR / name).exists():
            _make_parents(instance, path)
            write_file(path, kept.read_bytes(), instance.owner)
            remove_file(kept)


def _make_parents(dirs: Directories, path: Path) -> None:
    """Create the directories of `path` that the upstream does not have."""
    with file_errors("could not create", name_file=True):
        for relative in reversed(path.relative_to(dirs.data_dir).parents[:-1]):
            if not (directory := dirs.data_dir / relative).exists():
                make_dir(directory, dirs.owner)
                fsync_dir(directory.parent)


@contextlib.contextmanager
def make_writable(instance: Instance) -> Generator[None]:
    """Make these files and those at the top level temporarily writable: pg_rewind fails on
    read-only ones."""
    files = (*instance.data_dir.iterdir(), *filter(os.path.lexists, paths(instance).values()))
    modes = {path: path.lstat().st_mode for path in files}
    read_only = {path: m for path, m in modes.items() if stat.S_ISREG(m) and not m & stat.S_IWUSR}
    try:
        for path, mode in read_only.items():
            _change_mode(path, mode | stat.S_IWUSR)
        yield
    finally:
        for path, mode in read_only.items():
            _change_mode(path, mode)


def _change_mode(path: Path, mode: int) -> None:
    with contextlib.suppress(OSError):
        if not path.is_symlink():
            path.chmod(stat.S_IMODE(mode))
