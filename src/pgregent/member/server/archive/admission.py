"""What a member remembers about its right to archive; see `backups/ownership`.

Functions block.
"""

import os
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities import state_files

_FILE = "archive-admission.json"


@dataclass(frozen=True, slots=True, kw_only=True)
class Admission:
    key: str = ""
    """A fingerprint of the member and of the archive_command with which it may archive. It does
    not fit on a cloned machine, which has another address."""
    original_is_gone: bool = False
    """True from the operator's statement that the owner is gone, until the archive is claimed."""
    owner_at: str = ""
    """The member's fingerprint at the last check that found the archive to be its cluster's."""
    foreign_key: str = ""
    """The `key` of a command whose archive was last known to be another cluster's."""


def load_admission(state_dir: Path) -> Admission | None:
    """Return None only if no agent has saved one. A damaged file admits nothing."""
    path = state_dir / _FILE
    return state_files.load(path, Admission) or (Admission() if os.path.lexists(path) else None)


def save_admission(state_dir: Path, admission: Admission) -> None:
    """Save the admission in the state directory. Raises Refused."""
    state_files.save(state_dir / _FILE, admission)
