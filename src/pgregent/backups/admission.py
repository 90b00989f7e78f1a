"""What a member remembers about its right to archive; see `ownership`. Functions block."""

from dataclasses import dataclass
from pathlib import Path

from pgregent.utilities import state_files

_FILE = "archive-admission.json"


@dataclass(frozen=True, slots=True, kw_only=True)
class Admission:
    key: str = ""
    """A fingerprint of the member and of the archive_command with which it may archive. It does
    not fit on a cloned machine, which has another address."""
    original_is_gone: bool = False
    """True from the operator's statement that the owner is gone, until the stanza is taken over."""


def load_admission(state_dir: Path) -> Admission | None:
    return state_files.load(state_dir / _FILE, Admission)


def save_admission(state_dir: Path, admission: Admission) -> None:
    """Raises Refused."""
    state_files.save(state_dir / _FILE, admission)
