"""Reads what a server that has just ended wrote into its logs."""

import contextlib
import csv
import json
import os
import re
from dataclasses import dataclass
from pathlib import Path

from pgregent.adapters.postgres.server_config import ServerConfig

TAIL_BYTES = 1 << 18
LONGEST = 300
_SEVERE = re.compile(r"\b(?:FATAL|PANIC)\s?: +(?:[0-9A-Z]{5}: )?(.*)")
_OF_SESSIONS = re.compile(r"the database system is|terminating |could not (connect|receive|start)")
"""Messages of sessions and of the walreceiver, which do not end a server."""
_CSV_SEVERITY, _CSV_MESSAGE = 11, 13


@dataclass(frozen=True, slots=True)
class Said:
    """The end of the logs of one run of a server, in any language."""

    text: str

    @property
    def last_fatal(self) -> str:
        """The last message of severity FATAL or PANIC; empty if none is recognised."""
        found = (_fatal(line) for line in reversed(self.text.splitlines()))
        return next((one[:LONGEST] for one in found if one and not _OF_SESSIONS.match(one)), "")


@dataclass(frozen=True, slots=True)
class Mark:
    """Where the logs stood before a start: the size and time of the server's standard error."""

    size: int = 0
    at: float = float("inf")


def mark(config: ServerConfig, now: float) -> Mark:
    """`now` is in seconds since 1970."""
    try:
        return Mark(config.log_file.stat().st_size, now)
    except OSError:
        return Mark(0, now)


def since(config: ServerConfig, start: Mark) -> Said:
    """What the server has logged since then, also through logging_collector."""
    text = _tail(config.log_file, start.size)
    with contextlib.suppress(OSError, IndexError):
        current = config.data_dir / "current_logfiles"
        if current.stat().st_mtime >= start.at - 1.0:
            name = current.read_text(errors="replace").splitlines()[0].partition(" ")[2]
            text += _tail(config.data_dir / name, 0)
    return Said(text)


def _tail(path: Path, start: int) -> str:
    try:
        # An agent may be root, and PostgreSQL's user can put a link or a pipe there.
        with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            size = file.seek(0, os.SEEK_END)
            file.seek(max(start if start <= size else 0, size - TAIL_BYTES))
            return file.read(TAIL_BYTES).decode(errors="replace")
    except OSError:
        return ""


def _fatal(line: str) -> str:
    """The message in a line of stderr, csvlog or jsonlog, if it is that severe."""
    with contextlib.suppress(ValueError, KeyError, IndexError, csv.Error):
        if line.startswith("{"):
            entry = json.loads(line)
            return str(entry["message"]) if _is_severe(entry["error_severity"]) else ""
        if ",FATAL," in line or ",PANIC," in line:
            fields = next(csv.reader([line]))
            return fields[_CSV_MESSAGE] if _is_severe(fields[_CSV_SEVERITY]) else ""
    return found[1].strip() if (found := _SEVERE.search(line)) else ""


def _is_severe(severity: str) -> bool:
    return severity in ("FATAL", "PANIC")
