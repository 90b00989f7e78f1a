"""Logs failures after which the agent has to continue without the answer."""

import logging
from functools import lru_cache


@lru_cache(maxsize=256)
def warn_once(text: str) -> None:
    """Log a warning once, so that a failure that recurs at each attempt does not flood the log."""
    logging.getLogger("pgregent").warning("%s", text)
