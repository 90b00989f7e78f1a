"""The factor by which a slow machine lengthens the time limits for answers."""

import math
import os

from pgregent.core.errors import Refused

FACTOR_VARIABLE = "PGREGENT_TIMEOUT_FACTOR"
_FACTOR_MIN = 1
_FACTOR_MAX = 100


def timeout_factor() -> float:
    """Return the factor that the environment sets, or 1. Raises Refused if it is invalid."""
    text = os.environ.get(FACTOR_VARIABLE) or "1"
    try:
        factor = float(text)
    except ValueError:
        factor = math.nan
    if not _FACTOR_MIN <= factor <= _FACTOR_MAX:
        raise Refused(
            f"{FACTOR_VARIABLE} is {text!r}; set it to a number from {_FACTOR_MIN} to "
            f"{_FACTOR_MAX}, or unset it"
        )
    return factor


def time_limit(seconds: float) -> float:
    """Return how long to wait for an answer that an ordinary machine gives within `seconds`.

    Do not use it for a pause, for a limit that the user configures, for a time that fencing
    depends on, or for one that the members must agree on.
    """
    return seconds * timeout_factor()
