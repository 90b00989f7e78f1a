"""Recognizes an archive_command that succeeds although the WAL is not archived."""

import re

_SUCCEED = r"(?:(?:/usr)?(?:/bin/)?true|:|exit 0|cd \.)"
_END = r"""[\s;"']*(?:#.*)?$"""
_DOES_NOTHING = re.compile(rf"\s*(?:{_SUCCEED}{_END}|exit 0\s*;)")
_IGNORES_FAILURE = re.compile(rf"%p[^;|&]*(?:2>&1\s*)?(?:\|\||;)\s*{_SUCCEED}{_END}")


def discards_wal(command: str) -> bool:
    """Whether the command hides failures in a usual way, such as `true` and `… %p || true`."""
    if _DOES_NOTHING.match(command):
        return True
    return "set -e" not in command and _IGNORES_FAILURE.search(command) is not None
