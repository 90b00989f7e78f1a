"""The values of synchronous_commit."""

from pgregent.common.utilities.booleans import is_off


def is_weak(level: str) -> bool:
    """True if a commit with this value does not wait until a standby has flushed it."""
    return is_off(level) or level.lower() in ("local", "remote_write")
