"""Measures work by the number of function calls, which no other load changes."""

import sys
from collections.abc import Callable


def calls_of(work: Callable[[], object]) -> int:
    calls = 0

    def count(*_: object) -> None:
        nonlocal calls
        calls += 1

    sys.setprofile(count)
    try:
        work()
    finally:
        sys.setprofile(None)
    return calls


def assert_linear(work: Callable[[int], object]) -> None:
    """`work` gets a size. Four times the size makes quadratic work 16 times as much."""
    work(10)  # This fills the caches.
    assert calls_of(lambda: work(400)) < 5 * calls_of(lambda: work(100))
