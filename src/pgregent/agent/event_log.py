"""The event log: one JSON object per line, in a file next to the data directory."""

import json
import logging
import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import cast

from pgregent.agent.downtime import DowntimeTimer
from pgregent.core.effects import Announce
from pgregent.core.reports.outdated_state import warning_of_outdated_state
from pgregent.core.state import State
from pgregent.messages.events import Event, LoggedEvent, SetAsideEvent
from pgregent.postgres.datadir import diverged_wal
from pgregent.postgres.datadir.repair.directory import OWN_FILES_INFIX
from pgregent.utilities.json_objects import parse_object

log = logging.getLogger("pgregent")

FILE = "events.jsonl"
"""In the state directory."""
ROTATED_SUFFIX = ".old.jsonl"
VERSION = 1
ROTATE_BYTES = 5_000_000
MAX_RECENT = 100
"""The number of recent events that are kept in memory."""
_TAIL_BYTES = 50_000


class EventLog:
    """Appends events to a file that `up` and operators read. One rotated file is kept."""

    def __init__(self, path: Path, member: str, epoch: Callable[[], float]) -> None:
        self._path = path
        self._member = member
        self._epoch = epoch
        self._recent = deque(_tail(path), MAX_RECENT)
        self._downtime = DowntimeTimer()
        self._warning = ""

    def observe(self, state: State) -> None:
        """Warn of an outdated state directory, and time the phases of write downtime. An error in
        the timing must not end the agent."""
        warning = warning_of_outdated_state(state, str(self._path.parent))
        if warning and warning != self._warning:
            log.warning("%s: %s", self._member, warning)
        self._warning = warning
        try:
            self._downtime.observe(state)
        except Exception:
            log.exception("could not time the phases of write downtime")

    def announce(self, effect: Announce) -> None:
        """Log and append an event of the core."""
        log.info("%s: %s (term %d): %s", self._member, effect.event, effect.term, effect.why)
        event: Event = {**self._common_fields(effect.event, effect.why), "term": effect.term}
        if effect.how:
            event["how"] = effect.how
        if effect.event == "primary":
            event["outage_ms"] = round(effect.outage * 1000)
            if phases := self._downtime.phases(effect.outage):
                event["parts_ms"] = phases
        self._append(event)

    def set_aside(self, path: Path, size: int) -> None:
        """Record that a replaced data directory, diverged WAL, or the operator's files of a
        repaired directory were preserved."""
        log.info("set_aside: %s, %d bytes", path, size)
        why = f"moved the old data directory to {path}"
        if diverged_wal.DIR_INFIX in path.name:
            why = f"saved WAL that only this member had in {path}; inspect it with pg_waldump"
        elif OWN_FILES_INFIX in path.name:
            why = (
                f"the repair moved your own files and any unarchived WAL to {path}; take what you "
                "need, and remove that directory"
            )
        self._append(
            SetAsideEvent(**self._common_fields("set_aside", why), path=str(path), bytes=size)
        )

    def recent(self) -> Sequence[LoggedEvent]:
        """Return the recent events, oldest first."""
        return tuple(self._recent)

    def _common_fields(self, event: str, why: str) -> LoggedEvent:
        return {
            "v": VERSION,
            "ts": round(self._epoch(), 3),
            "event": event,
            "member": self._member,
            "why": why,
        }

    def _append(self, line: LoggedEvent) -> None:
        self._recent.append(line)
        try:
            if self._path.exists() and self._path.stat().st_size > ROTATE_BYTES:
                self._path.rename(self._path.with_suffix(ROTATED_SUFFIX))
            with self._path.open("a", encoding="utf-8") as file:
                file.write(json.dumps(line) + "\n")
        except OSError:
            # A full disk must not stop the agent; the agent's log file has the event, too.
            return


def _tail(path: Path) -> Iterator[LoggedEvent]:
    """Yield the events at the end of the file."""
    try:
        with path.open("rb") as file:
            start = max(0, file.seek(0, os.SEEK_END) - _TAIL_BYTES)
            file.seek(start)
            lines = file.read().splitlines()
    except OSError:
        return
    for line in lines:
        # The first line is truncated, and a power cut may have truncated the last.
        if (event := parse_object(line)) is not None:
            yield cast(LoggedEvent, event)
