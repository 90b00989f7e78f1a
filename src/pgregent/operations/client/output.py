"""Prints an operation's progress."""

import sys
import time
from collections.abc import Iterable

lazy import yaml

_YAML_WIDTH = 200


def say(text: str) -> None:
    print(text, flush=True)


def warn(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def listed(title: str, items: Iterable[str]) -> str:
    return "\n".join((title, *(f"  - {item}" for item in items)))


class Steps:
    """Prints each new step with the seconds since the request."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self.last = ""
        self._last_of: dict[str, str] = {}

    @property
    def seconds(self) -> float:
        """Seconds since the request."""
        return time.monotonic() - self._began

    def show(self, text: str) -> None:
        """Print the step, unless it repeats the previous one."""
        if text != self.last:
            say(f"{self.seconds:5.1f} s  {text}")
            self.last = text

    def show_of(self, name: str, text: str) -> None:
        """Print a step of one of several members, unless it repeats that member's previous one."""
        if text != self._last_of.get(name, ""):
            self._last_of[name] = text
            self.show(f"{name}: {text}")


def as_yaml(value: object) -> str:
    """Return the value as YAML for people to read and edit."""
    return yaml.safe_dump(value, sort_keys=False, allow_unicode=True, width=_YAML_WIDTH)


def printable(text: str) -> str:
    """Escape control characters, with which any user of the database could name a table."""
    return "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
