"""Remembers the tablespaces without which an earlier release may have run the server.

The only evidence is the server's log, where a failed statement can leave the same words. So the
agent only warns. The list is in the state directory, because a rewind repairs no such tablespace,
but removes the list of the disks. All functions block.
"""

from contextlib import suppress

from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import remove_file
from pgregent.core.errors import Refused
from pgregent.member.server.storage import first_sight
from pgregent.postgres.instance import Directories, Instance

FILE = "suspect-tablespaces.json"


def find(instance: Instance, *, is_first_sight: bool) -> frozenset[str]:
    """Return their paths in the data directory. The log is searched only once."""
    saved = state_files.load(instance.state_dir / FILE, frozenset[str])
    if saved is not None or not is_first_sight:
        return saved or frozenset()
    if found := first_sight.missed_at_earlier_starts(instance):
        with suppress(Refused):  # This agent still warns.
            state_files.save(instance.state_dir / FILE, found)
    return found


def clear(dirs: Directories) -> None:
    """End the suspicion, because the data was replaced or the operator trusts it. Raises
    Refused."""
    remove_file(dirs.state_dir / FILE)
