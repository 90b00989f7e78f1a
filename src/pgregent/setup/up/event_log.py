"""Follows the agents' event files, and prints the events as text or JSON."""

import json
import os
import shutil
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TextIO, cast

lazy from rich.console import Console
lazy from rich.text import Text

from pgregent.common.messages import events
from pgregent.common.utilities.json_objects import parse_object
from pgregent.member.history.decisions.entries import length_of

Event = Mapping[str, Any]
_CHUNK_BYTES = 1 << 20
_REPEATED_S = 2.0
_STYLES = {
    "ready": "bold green",
    "writable": "yellow",
    "primary": "bold",
    "exited": "red",
    "postgres_exited": "red",
    "killed": "red",
    "downtime": "red",
    "election": "yellow",
    "set_aside": "yellow",
}


class EventFile:
    """Follows a growing file of JSON lines, which may be replaced or truncated."""

    def __init__(self, path: Path, from_end: bool) -> None:
        self._path = path
        self._inode = 0
        self._offset = 0
        if from_end and (found := self._stat()) is not None:
            self._inode = found.st_ino
            self._offset = found.st_size

    def poll(self) -> list[Event]:
        """Return the events in the complete lines that were added since the last call."""
        found = self._stat()
        if found is None or (found.st_ino, found.st_size) == (self._inode, self._offset):
            return []
        if found.st_ino != self._inode or found.st_size < self._offset:
            self._inode = found.st_ino
            self._offset = 0
        try:
            with self._path.open("rb") as file:
                file.seek(self._offset)
                data = file.read(_CHUNK_BYTES)
        except OSError:
            return []
        end = data.rfind(b"\n") + 1
        if end == 0 and len(data) == _CHUNK_BYTES:
            end = len(data)  # No event is that long: skip it instead of rereading it forever.
        self._offset += end
        return [event for line in data[:end].splitlines() if (event := parse_object(line))]

    def _stat(self) -> os.stat_result | None:
        try:
            return self._path.stat()
        except OSError:
            return None


def own_event(kind: str, why: str, **fields: object) -> Event:
    """Return an event of `up` itself, in the agents' format."""
    return {"v": 1, "ts": time.time(), "event": kind, "why": why, **fields}


@dataclass(slots=True)
class JsonPrinter:
    """One JSON line on stdout per event, and nothing else."""

    out: TextIO = field(default_factory=lambda: sys.stdout)

    def show(self, event: Event) -> None:
        """Print an event. A closed output pipe must not stop the cluster."""
        try:
            self.out.write(json.dumps(event, ensure_ascii=False) + "\n")
            self.out.flush()
        except BrokenPipeError, ValueError:
            self.out = open(os.devnull, "w")  # noqa: SIM115

    def close(self) -> None:
        """Do nothing: this printer holds no resources."""


class PrettyPrinter:
    """Prints one line of text per event. On a terminal, progress overwrites a status line."""

    def __init__(self) -> None:
        self._console = Console(highlight=False, markup=False, soft_wrap=True)
        self._status = self._console.status("starting") if self._console.is_terminal else None
        self._pipe_closed = False
        self._printed_at: dict[tuple[str, str], float] = {}

    def show(self, event: Event) -> None:
        kind = str(event.get("event", "?"))
        why = str(event.get("why", ""))
        if kind == "progress" and self._status is not None:
            self._status.update(Text(why))
            self._status.start()
            return
        if kind in ("ready", "stopped") and self._status is not None:
            self._status.stop()
        if self._is_duplicate(kind, why):
            return
        clock = time.strftime("%H:%M:%S", time.localtime(float(event.get("ts") or time.time())))
        who = str(event.get("member") or event.get("process") or "")
        text = Text(f"{clock}  {who:<8}  ")
        text.append(f"{kind.replace('_', ' '):<12}", style=_STYLES.get(kind, "cyan"))
        length = length_of(cast(events.Event, event))
        downtime = f" (write downtime {length})" if length else ""
        self._print(text.append(f"  {why}{downtime}"))
        if kind in ("writable", "ready"):
            self._print(Text(f"\n  read-write   {event['dsn']}"))
            for line in _ready_help(event) if kind == "ready" else [""]:
                self._print(Text(line))

    def _is_duplicate(self, kind: str, why: str) -> bool:
        """True if another member has just reported the same cluster-wide event."""
        now = time.monotonic()
        if now - self._printed_at.get((kind, why), -_REPEATED_S) < _REPEATED_S:
            return kind in ("election", "register", "suspect", "paused", "unpaused", "config")
        self._printed_at = {k: at for k, at in self._printed_at.items() if now - at < _REPEATED_S}
        self._printed_at[kind, why] = now
        return False

    def close(self) -> None:
        """Remove the status line from the terminal."""
        if self._status is not None:
            self._status.stop()

    def _print(self, text: Any) -> None:
        if self._pipe_closed:
            return
        try:
            self._console.print(text)
        except BrokenPipeError:
            self._pipe_closed = True


Printer = JsonPrinter | PrettyPrinter
Emit = Callable[[Event], None]


def _ready_help(event: Event) -> list[str]:
    members = cast(list[dict[str, Any]], event.get("members", []))
    urls = "\n".join(f"    {m['name']}  {m['api_url']}/pgregent/status" for m in members)
    directory = event.get("directory", "")
    pgregent = "pgregent" if shutil.which("pgregent") else sys.argv[0]
    return [
        f"  read-only    {event['dsn_ro']}",
        *(f"  web page     {member['api_url']}/ui" for member in members[:1]),
        "  REST",
        urls,
        "",
        "  Try:",
        f'    {event.get("psql", "psql")} "{event["dsn"]}"',
        f"    {pgregent} list -d {directory}",
        f"    kill -9 $({pgregent} ps -q primary -d {directory})",
        "",
        "  Ctrl-C stops the cluster; the same command resumes it.",
        "",
    ]
