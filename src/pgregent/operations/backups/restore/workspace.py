"""The directories that a restore creates, and the record of a prepared data directory.

Each directory is listed in the state directory before it is created, so only these are removed.
"""

import contextlib
import os
import shutil
import time
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import remove_file
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.programs import SCRATCH_PREFIX

PREPARED_FILE = "restore.prepared.json"
PLACES_FILE = "restore.places"
_SCRATCH_TTL_S = 3600.0
"""After this, a temporary directory is a killed agent's, and not that of a running check."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Prepared:
    """A data directory that has been promoted to `timeline`, and was shut down cleanly."""

    path: Path
    system_id: str
    timeline: int
    end_lsn: int
    """Where recovery ended, and `timeline` begins."""
    last_commit: str | None
    """The time of the last recovered commit; None if no commit follows the backup's start."""
    dynamic_config: str | None
    warnings: tuple[str, ...] = ()
    made_for: str = ""
    """Identifies the backup and the target, if repeating the restore would give the same data."""
    original_is_gone: bool = False
    own_archive_lines: dict[str, str] | None = None
    """See `own_archive.own_lines`. None if the directory's files stay as they are."""


def prepared(dirs: Directories) -> Prepared | None:
    """Return the directory that is complete, and has not been moved into place yet."""
    found = state_files.load(dirs.state_dir / PREPARED_FILE, Prepared)
    return found if found is not None and found.path.is_dir() else None


def save(dirs: Directories, result: Prepared) -> None:
    state_files.save(dirs.state_dir / PREPARED_FILE, result)


def create(dirs: Directories, others: Iterable[Path]) -> Path:
    """Create an empty directory next to the data directory, and `others`. Return the former."""
    data = tablespaces.real_data_dir(dirs).absolute()
    places = [data.with_name(f"{data.name}.restoring-{tablespaces.timestamp_name()}"), *others]
    tablespaces.create_listed(dirs, PLACES_FILE, places)
    return places[0]


def directory_of_test(dirs: Directories) -> Path:
    """Return where a backup test has its copy."""
    return Path(f"{tablespaces.real_data_dir(dirs).absolute()}-backup-test")


def discard(dirs: Directories) -> None:
    """Remove what the last restore created and no data directory uses. A directory that was
    prepared for an undo stays. This can take minutes."""
    remove_file(dirs.state_dir / PREPARED_FILE)
    for scratch in dirs.state_dir.glob(f"{SCRATCH_PREFIX}*"):
        with contextlib.suppress(OSError):
            if time.time() - scratch.stat().st_mtime > _SCRATCH_TTL_S:
                shutil.rmtree(scratch)
    for place in leftovers(dirs):
        shutil.rmtree(place, ignore_errors=True)
    remove_file(dirs.state_dir / PLACES_FILE)


def leftovers(dirs: Directories) -> list[Path]:
    """Return the directories that the last restore created and no data directory uses."""
    try:
        work_dir, *others = (dirs.state_dir / PLACES_FILE).read_text().splitlines()
    except FileNotFoundError:
        return []
    # Once it has been moved into place, the others hold its data, wherever it is now.
    if not os.path.isdir(work_dir):
        return []
    used = {
        os.path.realpath(at)
        for at in tablespaces.all_links(dirs)
        if not at.is_relative_to(work_dir)
    }
    return [Path(place) for place in (*others, work_dir) if os.path.realpath(place) not in used]
