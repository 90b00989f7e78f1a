"""Parses the durations that an operator types, for all options and keys that take a unit."""

import re

FOREVER_S = 1e9
"""About 30 years. A longer duration counts as this one, because timers overflow."""
_SECONDS = {"us": 1e-6, "ms": 1e-3, "s": 1, "min": 60, "h": 3600, "d": 86400}
_UNIT = re.compile(rf"(?:{'|'.join(_SECONDS)})$")


def parse_duration(text: str, *, needs_unit: bool = False) -> float:
    """Return the seconds of a number with one of PostgreSQL's units of time, as in 1.5min. A bare
    number is seconds. Raises ValueError."""
    text = text.strip().lower()
    unit = _UNIT.search(text)
    if unit is None and needs_unit:
        raise ValueError(f"{text!r} has no unit")
    seconds = float(text[: unit.start()]) * _SECONDS[unit[0]] if unit else float(text)
    if not seconds >= 0:  # This is also true of NaN.
        raise ValueError(f"{text!r} is not a duration")
    return min(round(seconds, 9), FOREVER_S)
