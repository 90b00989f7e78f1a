"""The types of all options that take a duration or a size. Times have `utilities.typed_times`."""

from collections.abc import Callable
from typing import Any

import click

from pgregent.common.utilities.durations import FOREVER_S, parse_duration
from pgregent.common.utilities.sizes import as_quantity, parse_size
from pgregent.core.errors import Refused


class Value(click.ParamType[Any]):
    """Refuses what `parse` raises a ValueError for, with one line that says what is `expected`."""

    def __init__(self, name: str, parse: Callable[[str], object], *, expected: str) -> None:
        self.name = name
        self._parse = parse
        self._expected = expected

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            return self._parse(str(value))
        except ValueError:
            option = max(param.opts, key=len) if param else self.name
            raise Refused(f"{option}: found {value!r}, expected {self._expected}") from None


def duration(low: float = 0, high: float = FOREVER_S, *, may_be_zero: bool = True) -> Value:
    """Return the type of a duration from `low` to `high` seconds. Its value is in seconds."""

    def parse(text: str) -> float:
        seconds = parse_duration(text)
        if not low <= seconds <= high or not (seconds or may_be_zero):
            raise ValueError(text)
        return seconds

    limits = "" if may_be_zero else " above 0"
    if high < FOREVER_S:
        limits = f" from {low:g} to {high:g} s"
    forms = "a number of seconds, or a number with the unit ms, s, min, h or d, as in 30s"
    return Value("duration", parse, expected=f"a duration{limits}: {forms}")


def _segment_megabytes(text: str) -> int:
    megabytes = parse_size(text, "MB") / (1 << 20)
    if megabytes not in (1, 2, 4, 8, 16, 32, 64):
        raise ValueError(text)
    return int(megabytes)


FAILOVER_TIMEOUT = duration(1, 3600)
HOLD_TIMEOUT = duration(0, 600)
"""These two have the limits of their configuration keys, whose modules are slow to import."""
WAL_SEGMENT_SIZE = Value(
    "size", _segment_megabytes, expected="1MB, 2MB, 4MB, 8MB, 16MB, 32MB or 64MB"
)
VOLUME_SIZE = Value("size", as_quantity, expected="a size such as 20GB or 20Gi")
