"""Replaces the references to the manual in all that a command prints with addresses."""

import math
import sys
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import Any, TextIO, cast

import click

from pgregent.cli.help_text import Command
from pgregent.common.manual.references import with_addresses

_FRESH_S = 10.0
"""Seconds for which a command that keeps running, such as `top`, names the same agent."""


class _Addresses:
    """Knows how to find an agent's manual, and remembers the last result."""

    def __init__(self, find: Callable[[], str | None] = lambda: None) -> None:
        self._find = find
        self._found: str | None = None
        self._found_at = -math.inf

    def manual(self) -> str | None:
        if time.monotonic() - self._found_at > _FRESH_S:
            self._found = self._find()
            self._found_at = time.monotonic()
        return self._found


class _Stream:
    """A standard stream that writes addresses instead of references."""

    def __init__(self, stream: TextIO) -> None:
        self.stream = stream
        self.addresses = _Addresses()

    def write(self, text: str) -> int:
        self.stream.write(with_addresses(text, self.addresses.manual))
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


@contextmanager
def printing_addresses() -> Generator[None]:
    """Convert what is printed during the block. Until `prefer_agents`, addresses are paths."""
    with redirect_stdout(_converting(sys.stdout)), redirect_stderr(_converting(sys.stderr)):
        yield


def _converting(stream: TextIO | None) -> TextIO | None:
    """Python has None for a stream that was closed when the program started."""
    if stream is None or isinstance(stream, _Stream):
        return stream
    return cast(TextIO, _Stream(stream))


def prefer_agents(find: Callable[[], str | None]) -> None:
    """From now on, print the addresses below the URL that `find` returns, if it returns one."""
    addresses = _Addresses(find)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, _Stream):
            stream.addresses = addresses


def as_printed(text: str) -> str:
    """Convert a text early, because it is about to be wrapped or aligned."""
    out = sys.stdout
    return with_addresses(text, out.addresses.manual) if isinstance(out, _Stream) else text


def echo_data(text: str, nl: bool = True) -> None:
    """Print users' own data, such as their configuration, in which nothing may be replaced."""
    out = sys.stdout
    with redirect_stdout(out.stream if isinstance(out, _Stream) else out):
        click.echo(text, nl=nl)


class Program(Command):
    """A command with which a program starts."""

    def main(self, *args: Any, **options: Any) -> Any:
        with printing_addresses():
            return super().main(*args, **options)
