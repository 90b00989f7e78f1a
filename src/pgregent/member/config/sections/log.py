"""The section `log`: the destination and the format of the agent's log."""

import logging
import time
from collections.abc import Mapping
from typing import Annotated, Literal, Self, cast

from pydantic import Field, PlainValidator, model_validator

from pgregent.member.config.sections.base import AbsolutePath, Flag, Section, config_error
from pgregent.member.config.types import SCALAR, DescribedValidator, Scalar, choice, integer
from pgregent.member.config.yaml_document import NO_EFFECT

_LEVELS = ("debug", "info", "warning", "error", "critical")
_MODE_MAX = 0o777

Fields = tuple[tuple[str, str], ...]
"""The fields of a log record, each with its name in the output."""


def _format(value: object) -> str | Fields:
    """Parse a Python logging format, or a list of fields, as in `[message, {asctime: time}]`."""
    if isinstance(value, str):
        _expect_format(value)
        return value
    expected = "a list of a record's fields, as in `[levelname, message, {asctime: time}]`"
    fields: list[tuple[str, str]] = []
    for item in cast(list[object], value) if isinstance(value, list) else ():
        if not isinstance(item, str | dict):
            raise ValueError(expected)
        entries = cast(dict[object, object], {item: item} if isinstance(item, str) else item)
        for name, shown in entries.items():
            if not isinstance(name, str) or not isinstance(shown, str):
                raise ValueError(expected)
            _expect_format(f"%({name})s")
            fields.append((name, shown))
    if not fields:
        raise ValueError(f'"%(asctime)s %(levelname)s: %(message)s", or {expected}')
    return tuple(fields)


def _expect_format(text: str) -> None:
    try:
        logging.Formatter(text).format(logging.makeLogRecord({}))
    except (ValueError, TypeError, KeyError) as error:
        expected = 'logging\'s own format, as in "%(asctime)s %(levelname)s: %(message)s"'
        raise ValueError(f"{expected} ({str(error).lower()})") from None


def _date_format(value: object) -> str:
    expected = "a format of strftime, as in `%Y-%m-%d %H:%M:%S`"
    if not isinstance(value, str) or "\n" in value or "\0" in value:
        raise ValueError(expected)
    try:
        time.strftime(value)
    except ValueError:
        raise ValueError(expected) from None
    return value


def _file_mode(value: object) -> int:
    """Parse a file mode: YAML's octal number 0640, or the same as a string."""
    try:
        number = int(value, 8) if isinstance(value, str) else value
    except ValueError:
        number = None
    if not isinstance(number, int) or isinstance(number, bool) or not 0 < number <= _MODE_MAX:
        raise ValueError("an octal file mode with a leading 0, as in 0640")
    return number


Level = Annotated[
    Literal["debug", "info", "warning", "error", "critical"],
    choice(*_LEVELS, warn="warning", fatal="critical"),
]


class Log(Section):
    """The agent's log."""

    type: Annotated[Literal["plain", "json"], choice("plain", "json")] = Field(
        default="plain", description="`json`: one JSON object per line"
    )
    level: Level = Field(default="info", description="`debug` shows how long each step took")
    traceback_level: Annotated[Literal["debug", "error"], choice("debug", "error")] = Field(
        default="error",
        description="`debug`: log an unexpected error as one line, and its traceback only if level "
        "is `debug`",
    )
    format: Annotated[Fields | str | None, PlainValidator(_format)] = Field(
        default=None,
        description="the line format, as in Python's logging; with json, the fields to log, "
        "optionally as a list in which `{asctime: time}` renames a field",
    )
    dateformat: Annotated[str | None, PlainValidator(_date_format)] = Field(
        default=None, description="the format of asctime, as in strftime"
    )
    static_fields: Mapping[str, Annotated[Scalar, SCALAR]] = Field(
        default={}, description="constant fields added to every line, with json"
    )
    dir: AbsolutePath | None = Field(
        default=None,
        description="the directory of the log file `pgregent.log`; default: standard error",
    )
    mode: Annotated[int | None, DescribedValidator(_file_mode, expects="0001 to 0777")] = Field(
        default=None, description="the log file's permissions; by default the umask applies"
    )
    file_num: Annotated[int, integer(0, 100000)] = Field(
        default=4,
        description="number of rotated files to keep (`pgregent.log.1` and so on); 0: no rotation",
    )
    file_size: Annotated[int, integer(0, 2**40)] = Field(
        default=25000000, description="the size in bytes at which the file is rotated; 0: never"
    )
    loggers: Mapping[str, Level] = Field(
        default={}, description="levels of individual loggers, as in `aiohttp.access: warning`"
    )
    max_queue_size: Annotated[int, integer(0, 2**31)] = Field(
        default=1000,
        description="number of lines queued for a slow disk; further lines are dropped and "
        "counted; 0: no limit",
    )
    deduplicate_heartbeat_logs: Flag = Field(
        default=False, description=f"{NO_EFFECT}: the agent does not log heartbeats"
    )

    @model_validator(mode="after")
    def _plain_is_text(self) -> Self:
        if self.type == "plain" and isinstance(self.format, tuple):
            raise config_error("format", "a string, because a list of fields needs `type: json`")
        return self
