"""Tells which keys of a configuration may be named to anyone."""

import re

_PLAIN = re.compile(r"[\w.-]{1,64}")


def is_plain_key(name: str) -> bool:
    """Any other key may be a login, or may contain its value because a colon is missing."""
    return _PLAIN.fullmatch(name) is not None
