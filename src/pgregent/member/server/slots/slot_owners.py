"""Remembers which physical slots the agent has managed, because PostgreSQL cannot tell the slot of
a removed member from one that a user has created."""

from collections.abc import Set

from pgregent.common.utilities import state_files
from pgregent.postgres.instance import Directories

FILE = "managed-slots.json"
"""In the state directory: the slots that are managed, and the former ones that still exist."""


def record_managed(dirs: Directories, managed: Set[str], existing: Set[str]) -> frozenset[str]:
    """Save the slots that are `managed` now, and return those of the `existing` slots that were
    managed only before. Blocks. Raises Refused."""
    path = dirs.state_dir / FILE
    saved = state_files.load(path, frozenset[str]) or frozenset[str]()
    former = saved.intersection(existing).difference(managed)
    if (names := former.union(managed)) != saved:
        state_files.save(path, names)
    return former
