"""Keeps a clone from filling a disk."""

from pgregent.core.errors import Refused


class NoRoom(Refused):
    """A clone does not fit on one of this member's disks."""
