"""Says what archives a server's WAL."""

import hashlib
from collections.abc import Mapping

from pgregent.common.utilities.booleans import is_off


def archiver(settings: Mapping[str, object]) -> str:
    """Return the library or command that archives WAL; empty if none does."""
    if is_off(settings.get("archive_mode", "off")):
        return ""
    return str(settings.get("archive_library") or settings.get("archive_command") or "")


def digest(command: str) -> str:
    """Return a hash of the command, which may contain a secret and must not leave the agent."""
    words = " ".join(command.split()).encode("utf-8", "surrogateescape")
    return command and hashlib.sha256(words).hexdigest()
