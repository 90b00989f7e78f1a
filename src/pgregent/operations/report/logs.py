"""Reads the ends of a member's logs, each up to a limit. All functions block."""

import json
import math
import os
import re
import stat
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from pgregent.common.messages.report import Entry
from pgregent.member.agent import event_log, log_copy
from pgregent.member.agent.log import unwritten_lines
from pgregent.member.config.masking import KnownSecrets
from pgregent.member.history.event_files import ROTATED_SUFFIX
from pgregent.postgres.datadir import server_log

EVENT = "event"
GUARD = "guard"
SERVER_LOG_BYTES = 1_000_000
_ENTRY_BYTES = 60
"""The size of an entry in JSON, without its text."""
_TIME_IN_NAME = re.compile(r"\d{4}[\d_-]*|Mon|Tue|Wed|Thu|Fri|Sat|Sun")
_YEAR_9999 = 253_370_000_000


def format_time(at: float) -> str:
    """Format a Unix time in UTC, with milliseconds."""
    text = datetime.fromtimestamp(round(at, 3), UTC).isoformat(" ", "milliseconds")
    return text.removesuffix("+00:00")


def event_entry(event: Mapping[str, Any]) -> Entry:
    """Format an event as its line in the agent's log, and a second line with its other fields."""
    term = f" (term {event['term']})" if "term" in event else ""
    lines = [f"{event['event']}{term}: {event['why']}"]
    if details := _fields(event, without=("v", "ts", "event", "member", "term", "why")):
        lines.append(details)
    return Entry(at=float(event["ts"]), kind=EVENT, text="\n".join(lines))


def _agent_entry(line: Mapping[str, Any]) -> Entry:
    return Entry(at=float(line["ts"]), kind=str(line["level"]).lower(), text=str(line["text"]))


def _guard_entry(line: Mapping[str, Any]) -> Entry:
    text = f"{line['event']} {_fields(line, without=('version', 'time', 'event', 'argv'))}"
    return Entry(at=datetime.fromisoformat(line["time"]).timestamp(), kind=GUARD, text=text.strip())


def _fields(line: Mapping[str, Any], *, without: Sequence[str]) -> str:
    others = ((key, value) for key, value in line.items() if key not in without)
    return " ".join(f"{key}={json.dumps(value, ensure_ascii=False)}" for key, value in others)


@dataclass(frozen=True, slots=True, kw_only=True)
class Log:
    """A log in the state directory, with one JSON object per line."""

    title: str
    files: tuple[str, ...]
    """The oldest first."""
    parse: Callable[[Mapping[str, Any]], Entry]
    limit: int
    """In bytes. All limits together are below that of an agent's answer."""
    if_absent: str = ""
    """What it means if there is no file; empty if that is normal."""
    unwritten: Callable[[Path], tuple[list[str], int]] = lambda _: ([], 0)
    """Returns the lines that this process could not write yet, and how many it has dropped."""


AGENT_LOG = Log(
    title="the agent's log",
    files=(log_copy.ROTATED_FILE, log_copy.FILE),
    parse=_agent_entry,
    limit=2_000_000,
    if_absent="no agent has kept a copy of it",
    unwritten=unwritten_lines,
)
EVENT_LOG = Log(
    title="the events",
    files=(Path(event_log.FILE).with_suffix(ROTATED_SUFFIX).name, event_log.FILE),
    parse=event_entry,
    limit=300_000,
)
GUARD_LOG = Log(title="the guard's log", files=("guard.log",), parse=_guard_entry, limit=100_000)


def read_log(
    log: Log, state_dir: Path, since: float, known: KnownSecrets
) -> tuple[list[Entry], list[str]]:
    """Return the newest entries from `since` on, and what is missing."""
    missing: list[str] = []
    texts: list[str] = []
    is_whole = True
    # These come first, so that a line that is written meanwhile is not missed.
    unwritten, dropped = log.unwritten(state_dir)
    if dropped:
        missing.append(f"{log.title}: {dropped} entries were lost: could not write {log.files[-1]}")
    for name in log.files:
        try:
            text, is_whole_file = read_end(state_dir / name, log.limit)
        except FileNotFoundError:
            continue
        except OSError as error:
            missing.append(f"{log.title}: could not read {state_dir / name}: {error.strerror}")
            continue
        # The entries before a gap are of no use.
        texts = [*texts, text] if is_whole_file else [text]
        is_whole = is_whole and is_whole_file and name == log.files[-1]
    if not texts and not missing and log.if_absent:
        missing.append(f"{log.title}: {log.if_absent}")
    lines = [line for text in texts for line in text.split("\n") if line]
    written = set(lines)
    lines += [line for line in unwritten if line not in written]
    found = [entry for line in lines if (entry := _parse(log, line))]
    if damaged := len(lines) - len(found):
        missing.append(f"{log.title}: {damaged} of the lines in {log.files[-1]} are not readable")
    recent = [replace(one, text=known.remove(one.text)) for one in found if one.at >= since]
    kept = _newest(recent, log.limit)
    if kept and (len(kept) < len(recent) or (not is_whole and found[0].at >= since)):
        missing.append(f"{log.title} before {format_time(kept[0].at)}: cut at the size limit")
    return kept, missing


def _parse(log: Log, line: str) -> Entry | None:
    try:
        entry = log.parse(json.loads(line))
    except ValueError, KeyError, TypeError:
        return None
    return entry if 0 <= entry.at < _YEAR_9999 else None


def _newest(entries: Sequence[Entry], limit: int) -> list[Entry]:
    kept: list[Entry] = []
    for entry in reversed(entries):
        limit -= len(json.dumps(entry.text)) + _ENTRY_BYTES
        if limit < 0:
            break
        kept.append(entry)
    return kept[::-1]


def read_end(path: Path, limit: int, owner: int | None = None) -> tuple[str, bool]:
    """Return the whole lines among the last `limit` bytes of a file, and whether that is all of it.
    Raises OSError, also if the file does not belong to the user ID `owner`."""
    # The reader may be root, and PostgreSQL's user can put a link or a pipe there.
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        found = os.fstat(file.fileno())
        if not stat.S_ISREG(found.st_mode) or owner not in (None, found.st_uid):
            raise OSError(0, "it is not a regular file of PostgreSQL's user")
        is_whole = found.st_size <= limit
        file.seek(max(0, found.st_size - limit))
        text = file.read(limit).decode(errors="replace")
    return (text if is_whole else text.partition("\n")[2]), is_whole


def read_server_logs(
    *, data_dir: Path, log_file: Path, since: float, known: KnownSecrets
) -> tuple[dict[str, str], list[str]]:
    """Return the ends of PostgreSQL's log files by their names, and what is missing. Their format
    is the operator's choice, so `since` only selects among the logging collector's files."""
    texts: dict[str, str] = {}
    missing: list[str] = []
    collected, owner = _collectors_files(data_dir, since)
    own = [log_file]
    if collected and server_log.is_forwarded(collected[0]):
        collected = []
        own += filter(os.path.exists, [server_log.rotated(log_file)])
    # With a collector, `log_file` has only the first lines of each start.
    room = SERVER_LOG_BYTES
    for path in (*own, *collected):
        limit = room // 10 if collected and path == log_file else room
        try:
            text, is_whole = read_end(path, limit, None if path in own else owner)
        except OSError as error:
            missing.append(f"PostgreSQL's log: could not read {path}: {error.strerror}")
            continue
        text = known.remove(text)
        while len(json.dumps(text)) > limit + limit // 5 + 2:  # Escapes have made it longer.
            text = text[math.ceil(len(text) / 4) :].partition("\n")[2]
            is_whole = False
        texts[path.name if path in own else f"collector-{path.name}"] = text
        room -= len(json.dumps(text))
        if not is_whole or room <= 0:
            missing.append(f"PostgreSQL's log before the end of {path}: cut at the size limit")
            if path != log_file or not collected:
                break
    return texts, missing


def _collectors_files(data_dir: Path, since: float) -> tuple[list[Path], int | None]:
    """Return the logging collector's current file, then its earlier ones, and their owner."""
    with suppress(OSError, IndexError):
        owner = data_dir.stat().st_uid
        listed = read_end(data_dir / "current_logfiles", 1 << 16)[0]
        current = data_dir / listed.splitlines()[0].partition(" ")[2]
        # The directory may have other programs' logs too.
        alike = f"(?:{_TIME_IN_NAME.pattern})".join(
            map(re.escape, _TIME_IN_NAME.split(current.name))
        )
        times = {
            path: path.lstat().st_mtime
            for path in current.parent.iterdir()
            if path != current and re.fullmatch(alike, path.name)
        }
        earlier = (path for path, changed in times.items() if changed >= since)
        return [current, *sorted(earlier, key=lambda path: -times[path])], owner
    return [], None
