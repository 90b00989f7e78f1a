"""Finds old copies of a tablespace whose data directory is gone.

The agent only reports them: the operator may have moved that data directory elsewhere to keep it,
and a server that is stopped may use the same location. All functions block.
"""

import math
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from pgregent.core.storage.parts import Part
from pgregent.member.server.storage import tablespaces, users
from pgregent.postgres.instance import Directories

SEARCH_EVERY = 10.0
"""Seconds between searches."""


class StaleCopies:
    def __init__(self) -> None:
        self.found: tuple[Path, ...] = ()
        """What the last two searches have both found. One alone may coincide with a rename."""
        self._last: set[Path] = set()
        self._searched_at = -math.inf

    def search_if_due(self, dirs: Directories, spaces: Sequence[Part]) -> None:
        if time.monotonic() - self._searched_at < SEARCH_EVERY:
            return
        self._searched_at = time.monotonic()
        locations = {tablespaces.without_marker(Path(space.location)) for space in spaces}
        with suppress(OSError):  # The inspection reports a disk that cannot be read.
            new = {path for location in locations for path in _unused(dirs, location)}
            self.found = tuple(sorted(new & self._last))
            self._last = new


def _unused(dirs: Directories, location: Path) -> Iterator[Path]:
    data_dirs = users.own_data_dirs(dirs)
    # The name of a clone's directory is unique, and comparing names touches no other disk.
    taken = {link.readlink().name for one in data_dirs for link in users.links_of(one)}
    for listing in dirs.state_dir.glob("*.places"):  # A clone or a restore is filling these.
        taken.update(Path(line).name for line in listing.read_text().splitlines())
    for copy in location.glob(f"{tablespaces.CLONE_MARKER}*"):
        directories = [] if copy.name in taken else list(copy.glob("PG_*"))
        if directories and not any(map(users.is_used_by_a_server, directories)):
            yield copy
    for directory in location.glob(f"PG_{dirs.major}_*"):
        is_own = any(users.may_use(one, directory) for one in data_dirs)
        if not is_own and not users.is_used_by_a_server(directory):
            yield directory
