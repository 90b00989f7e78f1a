"""Repeats an attempt, for commands that wait for something."""

import math
import time
from collections.abc import Iterator


def attempts(timeout: float = math.inf, *, every: float) -> Iterator[None]:
    """Yield at once, and then after each pause of `every` seconds until `timeout` has passed."""
    deadline = time.monotonic() + timeout
    yield
    while time.monotonic() < deadline:
        time.sleep(every)
        yield
