"""Suggests the closest known name for a misspelt one."""

from collections.abc import Iterable
from difflib import get_close_matches

_CHARS_MAX = 100
"""Comparison time grows faster than the length, and no known name is this long."""


def nearest(name: str, known: Iterable[str], cutoff: float = 0.6) -> str | None:
    """Return the closest known name, or None. `cutoff` is from 0 (anything) to 1 (equal)."""
    if len(name) > _CHARS_MAX:
        return None
    by_lower = {k.lower(): k for k in known}
    matches = get_close_matches(name.lower(), by_lower, n=1, cutoff=cutoff)
    return by_lower[matches[0]] if matches else None


def did_you_mean(name: str, known: Iterable[str]) -> str:
    """Return '; did you mean "X"?', or an empty string if no known name is close."""
    match = nearest(name, known)
    return f'; did you mean "{match}"?' if match else ""
