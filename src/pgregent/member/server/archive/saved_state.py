"""Saves how complete the archive is, across restarts of the agent."""

from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities import state_files

FILE = "archiving.json"
"""In the state directory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ArchiveState:
    """What is known about the archive of the cluster `system_id`. 0 means unknown."""

    system_id: int = 0
    watermark: int = 0
    """All segments with a lower number are archived."""
    history: int = 0
    """The history files of this timeline and all lower ones are archived."""
    guessed: bool = False
    """True if the upstream could not be queried, so that lower segments may not be archived."""

    def of_cluster(self, system_id: int) -> ArchiveState:
        """Return this state, or an empty one if it describes another cluster's archive."""
        return self if self.system_id == system_id else ArchiveState(system_id=system_id)


def read(state_dir: Path) -> ArchiveState:
    """Return the saved state; an empty one if the file is missing or damaged."""
    return state_files.load(state_dir / FILE, ArchiveState) or ArchiveState()


def write(state_dir: Path, notes: ArchiveState) -> None:
    """Replace the saved state durably. Raises Refused."""
    state_files.save(state_dir / FILE, notes)
