"""Spares the repeated listing of a large directory that has not changed."""

import time

SETTLE_S = 2.5
"""Changes that are less than this many seconds apart may leave the same modification time."""


class LastListing[T]:
    """Keeps what a listing has found, while the directory keeps its modification time. Call `get`
    before each listing, and `keep` after it."""

    def __init__(self) -> None:
        self._modified: object = None
        self._seen_at = 0.0
        self._is_settled = False
        self._found: T | None = None

    def get(self, modified: object) -> T | None:
        """Return the last result, or None if the directory has to be listed."""
        now = time.monotonic()
        if modified != self._modified:
            self._modified = modified
            self._seen_at = now
            self._found = None
        self._is_settled = now - self._seen_at >= SETTLE_S
        return self._found

    def keep(self, found: T) -> T:
        """Note the result of a listing, and return it."""
        if self._is_settled:
            self._found = found
        return found
