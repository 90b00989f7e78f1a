"""Saves how complete the archive is, across restarts of the agent."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from pgregent.adapters.postgres.atomic_files import write_file

FILE = "archiving.json"
"""In the state directory."""


@dataclass(frozen=True, slots=True)
class ArchiveState:
    """What is known about the archive of the cluster `system_id`. 0 means unknown."""

    system_id: int = 0
    watermark: int = 0
    """All segments with a lower number are archived."""
    history: int = 0
    """The history files of this timeline and all lower ones are archived."""
    guessed: bool = False
    """True if the upstream could not be queried, so that lower segments may not be archived."""


def read(state_dir: Path) -> ArchiveState:
    """Return the saved state; an empty one if the file is missing or damaged."""
    try:
        found = json.loads((state_dir / FILE).read_bytes())
        numbers = int(found["system_id"]), int(found["watermark"]), int(found["history"])
        return ArchiveState(*numbers, guessed=bool(found.get("guessed")))
    except (OSError, ValueError, KeyError, TypeError):
        return ArchiveState()


def write(state_dir: Path, notes: ArchiveState) -> None:
    """Replace the saved state durably. Raises Refused."""
    write_file(state_dir / FILE, json.dumps(asdict(notes)) + "\n")
