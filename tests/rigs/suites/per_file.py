"""Keeps the servers that the tests of one file share without a fixture. They are stopped at the end
of that file, or when a test fails."""

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from typing import Any

_running: dict[object, Any] = {}
_stack = ExitStack()


def get[T](start: Callable[[], AbstractContextManager[T]]) -> T:
    """Return the server that `start` makes, which is started at the first call."""
    if start not in _running:
        _running[start] = _stack.enter_context(start())
    return _running[start]


def close_all() -> None:
    _running.clear()
    _stack.close()
