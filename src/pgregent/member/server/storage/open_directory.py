"""Keeps open a directory that a running server uses on another disk.

So the agent can still look into the directory once its disk was unmounted, or another was mounted
over it, and can tell that from a marker that somebody has deleted. All methods block.
"""

import os
import weakref
from contextlib import suppress
from pathlib import Path

from pgregent.member.server.storage import contents


class OpenDirectory:
    """The directory is closed when this object is dropped. Raises OSError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        weakref.finalize(self, os.close, self._fd)

    def is_in_place(self) -> bool:
        """True if the directory's path still leads to this directory."""
        with suppress(FileNotFoundError, NotADirectoryError):
            return os.path.samestat(os.fstat(self._fd), self._path.stat())
        return False

    def is_displaced(self) -> bool:
        """True if this directory still exists, but its path no longer leads to it."""
        return not self.is_in_place() and os.fstat(self._fd).st_nlink > 0

    def has_tables(self) -> bool:
        return contents.has_relation_files(Path(f"/proc/self/fd/{self._fd}"))
