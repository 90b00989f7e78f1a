"""Swaps a new data directory in for the old one, and removes old ones that are no longer needed."""

import os
from pathlib import Path

from pgregent.common.utilities.atomic_files import fsync_dir, write_file
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.errors import Refused
from pgregent.member.server.conf import access_files, tls_files
from pgregent.member.server.datadir import clone
from pgregent.member.server.datadir.clone import new_data_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import old_tablespaces, suspects, tablespaces
from pgregent.postgres.instance import Directories

KEPT = "aside.kept"
"""The file in the state directory that names the newest old data directory at the last time that
the current one proved to work."""
LOST_COMMITS = ".lost-commits"
"""Ends the name of an old data directory that only the operator removes."""


def check_replaceable(dirs: Directories) -> None:
    if found := tablespaces.mount_point_problem(dirs.data_dir):
        raise Refused(found)


def swap(config: ServerConfig, has_lost_commits: bool = False) -> Path | None:
    """Move the complete new data directory into place. Return where the old one was moved."""
    data = tablespaces.real_data_dir(config)
    aside: Path | None = None
    tls_files.save(config)
    access_files.append_bootstrap_hba(config)
    if data.exists() and any(data.iterdir()):
        aside = _next_aside(data)
        if has_lost_commits:
            aside = aside.with_name(aside.name + LOST_COMMITS)
        data.rename(aside)
    elif data.exists():
        data.rmdir()
    fsync_dir(data.parent)
    # Before the new directory is in place, so that an interruption makes the agent repeat this.
    for old in _list_asides(data):
        old_tablespaces.move_out_of_reach(config, old)
    new_data_dir(config).rename(data)
    fsync_dir(data.parent)
    clone.remove_info(config)
    tablespaces.keep_clone_dirs(config)
    suspects.clear(config)
    return aside


def prune_and_measure(dirs: Directories, aside: Path) -> int:
    """Return the size in bytes of `aside`, the newest old data directory. Also remove clones that
    never worked: of those set aside since one last worked, all but the first and the last."""
    asides = _list_removable(tablespaces.real_data_dir(dirs))
    first = 1
    try:
        last_kept = (dirs.state_dir / KEPT).read_text()
        asides = [directory for directory in asides if directory.name > last_kept]
    except FileNotFoundError:
        first = 2  # The first one may be from an earlier incident.
    except OSError:
        asides = []  # Any of them may have worked.
    for unproven in asides[first:-1]:
        if failure := _remove(dirs, unproven):
            warn_once(failure)  # `remove_older_asides` tries again.
    return size_of(aside)


def size_of(directory: Path) -> int:
    """Return the bytes of the files below `directory`, without following links. Raises OSError."""
    # Path.rglob would keep every path in memory.
    files = (f"{folder}/{name}" for folder, _, names in os.walk(directory) for name in names)
    return sum(os.lstat(file).st_size for file in files)


def remove_older_asides(dirs: Directories) -> None:
    """Remove all old data directories but the newest, and those with lost commits. Call this only
    once the current one has proved to work. Raises Refused, OSError."""
    asides = _list_removable(tablespaces.real_data_dir(dirs))
    write_file(dirs.state_dir / KEPT, asides[-1].name if asides else "")
    failures: list[str] = []
    for old in asides:
        # Earlier releases left the tablespaces in their locations.
        old_tablespaces.move_out_of_reach(dirs, old)
        if old != asides[-1] and (failure := _remove(dirs, old)):
            failures.append(failure)
    if failures:
        raise Refused("; ".join(failures))


def _remove(dirs: Directories, aside: Path) -> str:
    """Return why files are left; empty if none are."""
    try:
        tablespaces.remove_old_data_dir(dirs, aside)
    except (Refused, OSError) as error:
        return f"could not remove all files of the old data directory {aside}: {error}"
    return f"could not remove {aside}: check its owner and permissions" if aside.exists() else ""


def _next_aside(data: Path) -> Path:
    """Return a name for the old data directory that sorts after all earlier ones, even if the clock
    has been set back."""
    newest = max((old.name.removesuffix(LOST_COMMITS) for old in _list_asides(data)), default="")
    name = f"{data.name}.aside-{tablespaces.timestamp_name()}"
    return data.with_name(name if name > newest else f"{newest}+")


def _list_asides(data: Path) -> list[Path]:
    return sorted(data.parent.glob(f"{data.name}.aside-*"))


def _list_removable(data: Path) -> list[Path]:
    return [old for old in _list_asides(data) if not old.name.endswith(LOST_COMMITS)]
