"""What a new primary may lack of its predecessor's WAL."""

from enum import IntEnum


class MissingWal(IntEnum):
    """A higher value includes the lower ones. The state directory stores the numbers."""

    NONE = 0
    UNAWAITED = 1
    """Commits that have waited for no standby, because of their synchronous_commit."""
    ANY = 2
    """Also commits whose synchronous_commit was `on`."""
