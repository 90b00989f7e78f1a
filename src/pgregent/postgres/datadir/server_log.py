"""Finds a server's log, and reads that of a server that has just exited."""

import contextlib
import csv
import json
import os
import re
import signal
from dataclasses import dataclass
from pathlib import Path

from pgregent.postgres.instance import Directories, Instance

LOG_TAIL_BYTES = 1 << 18
MAX_MESSAGE_LENGTH = 300
_SEVERE = re.compile(r"\b(?:FATAL|PANIC)\s?: +(?:[0-9A-Z]{5}: )?(.*)")
_SESSION_MESSAGES = re.compile(
    r"the database system is|terminating |could not (connect|receive|start)"
)
"""FATAL messages of sessions and of the walreceiver, which do not stop the server."""
_RUN_BEGINS = "starting PostgreSQL "
_CRASH = re.compile(r"\(PID (\d+)\) was terminated by signal (\d+)")
_CURRENT = "current_logfiles"
_CSV_SEVERITY = 11
_CSV_MESSAGE = 13


@dataclass(frozen=True, slots=True)
class LogTail:
    """The tail of the server log of one run, in any language."""

    text: str

    @property
    def last_fatal(self) -> str:
        """The last message of severity FATAL or PANIC; empty if none is recognised."""
        found = (_fatal_message(line) for line in reversed(self.text.splitlines()))
        causes = (text for text in found if text and not _SESSION_MESSAGES.match(text))
        return next(causes, "")[:MAX_MESSAGE_LENGTH]

    @property
    def crash(self) -> str:
        """Which signal has ended a child of the last postmaster; empty if none is recognised. The
        result has only numbers from the log, whose text may have users' data."""
        found = _CRASH.findall(self.text.rpartition(_RUN_BEGINS)[2])
        if not found:
            return ""
        pid, number = map(int, found[-1])
        text = f"its process {pid} was terminated by signal {number}"
        if number == signal.SIGKILL:
            text += ", as by the OOM killer; see `journalctl -k`"
        return text


@dataclass(frozen=True, slots=True)
class Mark:
    """The size of the server's stderr file, and the Unix time, just before a start."""

    size: int = 0
    at: float = float("inf")


def mark(instance: Instance, now: float) -> Mark:
    """Return the current position in the server log. `now` is the Unix time."""
    try:
        return Mark(instance.log_file.stat().st_size, now)
    except OSError:
        return Mark(0, now)


def read_since(instance: Instance, start: Mark) -> LogTail:
    """Return what the server has logged since `start`, also through logging_collector."""
    text = _read_log_file(instance.log_file, start)
    with contextlib.suppress(OSError):
        is_of_this_run = (instance.data_dir / _CURRENT).stat().st_mtime >= start.at - 1.0
        if is_of_this_run and (collected := _collected_file(instance)):
            text += _tail(collected, 0)
    return LogTail(text)


def read_end(instance: Instance) -> LogTail:
    """Return the last messages, also of a server that an earlier agent has started."""
    return read_since(instance, Mark(0, 0.0))


def location(instance: Instance) -> str:
    """Return where the running server's messages go, for a sentence that ends in "see ..."."""
    if collected := _collected_file(instance):
        return f"PostgreSQL's log, `{collected}`"
    if instance.parameters.get("log_destination", "").strip().lower() == "syslog":
        return f"syslog, and the output of PostgreSQL's commands in `{instance.log_file}`"
    return f"PostgreSQL's log, `{instance.log_file}`"


def rotated(log_file: Path) -> Path:
    """Return the name that logrotate, and process 1 of the chart's pods, give the previous file."""
    return log_file.with_name(f"{log_file.name}.1")


def is_forwarded(collected: Path) -> bool:
    """True if the collector's file leads to a container's output. See daemon.container_output."""
    with contextlib.suppress(OSError):
        return collected.is_symlink() and collected.is_fifo()
    return False


def _read_log_file(log_file: Path, start: Mark) -> str:
    with contextlib.suppress(OSError):
        if rotated(log_file).lstat().st_mtime >= start.at:
            return (_tail(rotated(log_file), start.size) + _tail(log_file, 0))[-LOG_TAIL_BYTES:]
    return _tail(log_file, start.size)


def _collected_file(dirs: Directories) -> Path | None:
    """Return the file to which the logging collector writes, if it runs and is not forwarded."""
    first_line = _tail(dirs.data_dir / _CURRENT, 0).partition("\n")[0]
    name = first_line.partition(" ")[2]
    return dirs.data_dir / name if name and not is_forwarded(dirs.data_dir / name) else None


def _tail(path: Path, start: int) -> str:
    try:
        # An agent may be root, and PostgreSQL's user can put a link or a pipe there.
        with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            size = file.seek(0, os.SEEK_END)
            file.seek(max(start if start <= size else 0, size - LOG_TAIL_BYTES))
            return file.read(LOG_TAIL_BYTES).decode(errors="replace")
    except OSError:
        return ""


def _fatal_message(line: str) -> str:
    """Return the message of a FATAL or PANIC line of stderr, csvlog or jsonlog; else empty."""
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
