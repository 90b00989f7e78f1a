"""Reads the Booleans of PostgreSQL's configuration, which may be any unambiguous prefix of a word,
in any case."""

_ON = frozenset({"on", "1", "t", "tr", "tru", "true", "y", "ye", "yes"})
_OFF = frozenset({"of", "off", "0", "f", "fa", "fal", "fals", "false", "n", "no"})


def is_on(value: object) -> bool:
    return str(value).lower() in _ON


def is_off(value: object) -> bool:
    """Not the opposite of `is_on`: a parameter such as archive_mode has further values."""
    return str(value).lower() in _OFF


def as_shown(value: str) -> str:
    """Return "on" or "off" for a Boolean, and any other value unchanged."""
    return "on" if is_on(value) else "off" if is_off(value) else value
