"""The event log: one JSON object per line, in a file next to the data directory."""

import json
import logging
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from math import inf
from pathlib import Path
from typing import cast

from pgregent.common.messages.events import AgentStoppedEvent, Event, LoggedEvent, SetAsideEvent
from pgregent.core import events as core
from pgregent.core.effects import Announce
from pgregent.core.state import State
from pgregent.member.agent.earlier_writes import AGENT_STOPPED, earlier_stop
from pgregent.member.health.outdated_state import warning_of_outdated_state
from pgregent.member.history.decisions.changes import ObservedChange
from pgregent.member.history.decisions.entries import DOWNTIME, HISTORY_EVENTS, length_of
from pgregent.member.history.decisions.read_only import ReadOnlyWatch
from pgregent.member.history.decisions.stop import DESCRIPTIONS, Cause
from pgregent.member.history.decisions.watch import Downtime, DowntimeWatch
from pgregent.member.history.event_files import ROTATED_SUFFIX, newest_events
from pgregent.member.history.totals import Totals
from pgregent.member.server.datadir import diverged_wal, swap
from pgregent.member.server.datadir.repair.directory import OWN_FILES_INFIX

log = logging.getLogger("pgregent")

FILE = "events.jsonl"
"""In the state directory."""
VERSION = 1
ROTATE_BYTES = 5_000_000
MAX_RECENT = 100
"""So many recent events are kept in memory, and as many of those that belong to the history."""


class EventLog:
    """Appends events to a file that `up` and operators read. One rotated file is kept."""

    def __init__(self, path: Path, member: str, epoch: Callable[[], float]) -> None:
        self._path = path
        self._member = member
        self._epoch = epoch
        self._recent = deque(newest_events(path, MAX_RECENT), MAX_RECENT)
        self._history = deque(newest_events(path, MAX_RECENT, HISTORY_EVENTS), MAX_RECENT)
        self.totals = Totals()
        for event in self._history:
            self.totals.add(cast(Event, event), is_new=False)
        self._watch = DowntimeWatch()
        self._read_only = ReadOnlyWatch()
        self._opening: Downtime | None = None
        """The downtime that the core's next event `primary` ends."""
        self._warning = ""

    def recall(self, state: State, data_dir: Path) -> None:
        """Find out when writes last worked before this agent, before PostgreSQL is started."""
        if state.register is not None:
            stop = earlier_stop(self._recent, data_dir, self._epoch() - state.now)
            self._watch = DowntimeWatch(stop, state.register.term)

    def observe(self, state: State, event: core.Event) -> None:
        """After each step of the core, warn of an outdated state directory, and time write
        downtime. An error in the timing must not end the agent."""
        if not state.agent.settled:
            warning = warning_of_outdated_state(state, str(self._path.parent))
            if warning and warning != self._warning:
                log.warning("%s: %s", self._member, warning)
            self._warning = warning
        if (read_only := self._read_only.observe(state)) is not None:
            self._record_downtime(state, read_only)
        try:
            ended = self._watch.observe(state, event)
        except Exception:
            log.exception("could not time write downtime")
            self._watch = DowntimeWatch()
            return
        if ended is None or ended.by_opening:
            self._opening = ended
        else:
            self._record_downtime(state, ended)

    def _record_downtime(self, state: State, ended: Downtime) -> None:
        found = self._event(DOWNTIME, DESCRIPTIONS[ended.cause], _term(state))
        found["ts"] = round(found["ts"] - (state.now - ended.ended_at), 3)
        self._record(_with_downtime(found, ended))

    def announce(self, effect: Announce) -> None:
        """Log and append an event of the core."""
        event = self._event(effect.event, effect.why, effect.term)
        if effect.how:
            event["how"] = effect.how
        if effect.event == "primary":
            event["outage_ms"] = 0
            if self._opening is not None:
                event = _with_downtime(event, self._opening)
                if self._opening.cause is Cause.RESTART:
                    event["why"] = "accepting writes again after the requested restart"
        self._record(event)

    def note_changes(
        self, state: State, changes: Iterable[ObservedChange], version: int | None
    ) -> None:
        """Record changes of this version of the dynamic configuration, or of the member's file."""
        for change in changes:
            event = self._event(change.event, change.why, _term(state))
            event["keys"] = list(change.keys)
            if version is not None:
                event["config_version"] = version
            self._record(event)

    def note_exit(self, state: State) -> None:
        """Record when writes last worked. Only the primary knows that they will not work again
        without a new term."""
        if not state.epoch:
            return  # The core has not run.
        stop = self._watch.stop()
        if not state.is_primary:
            stop = replace(stop, latest=inf, cause=Cause.DOWN)
        if state.operations.cluster_stops:
            stop = replace(stop, cause=Cause.SHUTDOWN)
        event = AgentStoppedEvent(**self._event(AGENT_STOPPED, "the agent exits", _term(state)))
        boot = state.epoch - state.now
        if stop.earliest > -inf:
            event["writable_at"] = round(boot + stop.earliest, 3)
            event["cause"] = stop.cause.value
        if stop.latest < inf:
            event["unwritable_at"] = round(boot + stop.latest, 3)
        self._append(event)

    def note_kill(self, state: State, why: str, at: float | None = None) -> None:
        """Record a kill of PostgreSQL that the core has not requested. One that happened `at` an
        earlier time is recorded only if the previous agent has not done so."""
        if at is not None:
            if any(e.get("event") == "killed" and e.get("ts", 0) >= at for e in self._recent):
                return
            why += f", at {datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M:%S} UTC"
        self._record(self._event("killed", why, _term(state)))

    def set_aside(self, path: Path, size: int) -> None:
        """Record that a replaced data directory, diverged WAL, or the operator's files of a
        repaired directory were preserved."""
        log.info("set_aside: %s, %d bytes", path, size)
        why = f"moved the old data directory to {path}"
        if diverged_wal.DIR_INFIX in path.name:
            why = f"saved WAL that only this member had in {path}; inspect it with pg_waldump"
        elif path.name.endswith(swap.LOST_COMMITS):
            why += ", which stays until you remove it: it may have the only copy of lost commits"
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

    def history(self) -> Sequence[LoggedEvent]:
        """Return the recent events that belong to the history, oldest first."""
        return tuple(self._history)

    def read(self, limit: int) -> Sequence[LoggedEvent]:
        """Return the last `limit` events in the files, oldest first. Blocks."""
        return newest_events(self._path, limit)

    def _event(self, event: str, why: str, term: int) -> Event:
        return {**self._common_fields(event, why), "term": term}

    def _record(self, event: Event) -> None:
        length = length_of(event)
        why = event["why"] if length is None else f"{event['why']} (write downtime {length})"
        log.info("%s: %s (term %d): %s", self._member, event["event"], event["term"], why)
        if event["event"] in HISTORY_EVENTS:
            self._history.append(event)
            self.totals.add(event, is_new=True)
        self._append(event)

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


def _term(state: State) -> int:
    return state.register.term if state.register else 0


def _with_downtime(event: Event, downtime: Downtime) -> Event:
    timed: Event = {
        **event,
        "outage_ms": round(downtime.at_most * 1000),
        "outage_min_ms": round(downtime.at_least * 1000),
        "cause": downtime.cause.value,
    }
    if downtime.phases_ms:
        timed["parts_ms"] = dict(downtime.phases_ms)
    return timed
