"""Turns the members' events into the history that commands and the web page show."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise

from pgregent.common.messages.events import Event
from pgregent.common.messages.status import HistoryEntry
from pgregent.member.history.decisions.stop import DESCRIPTIONS, PLANNED, Cause

DOWNTIME = "downtime"
CHANGES = ("paused", "unpaused", "config", "reload")
HISTORY_EVENTS = ("primary", DOWNTIME, *CHANGES)
PRECISION_MS = 500
"""Bounds that are at most this far apart are shown as one number."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Length:
    """The bounds of a period without writes."""

    min_ms: int
    max_ms: int

    @property
    def is_exact(self) -> bool:
        return self.max_ms - self.min_ms <= PRECISION_MS

    def __str__(self) -> str:
        if self.is_exact:
            return _duration(self.max_ms)
        if self.min_ms == 0:
            return f"up to {_duration(self.max_ms)}"
        return f"{_duration(self.min_ms)} to {_duration(self.max_ms)}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """A period without writes that ended `at` with `member` as the primary, or a change."""

    at: float
    kind: str
    """DOWNTIME, or one of CHANGES."""
    member: str
    """Empty for a change that concerns all members."""
    term: int
    why: str
    length: Length | None = None
    """None for a change, and for a new primary whose agent's record is not available."""
    cause: str = ""
    previous: str = ""
    """The primary of the term before, if this period has begun a term."""
    parts_ms: dict[str, int] = field(default_factory=dict[str, int])
    keys: tuple[str, ...] = ()

    @property
    def is_planned(self) -> bool:
        return self.cause in PLANNED


def length_of(event: Event) -> Length | None:
    """The downtime that has ended with this event. Release 0.6 has stored only one number."""
    if not (longest := event.get("outage_ms")):
        return None
    return Length(min_ms=event.get("outage_min_ms", longest), max_ms=longest)


def entries(terms: Sequence[HistoryEntry], events: Iterable[Event]) -> list[Entry]:
    """Return the history, newest first. Each change of the primary has an entry, even without an
    event, as when that member does not answer."""
    found: list[Entry] = []
    begun = {
        (term.term, term.member): Entry(
            at=term.at,
            kind=DOWNTIME,
            member=term.member,
            term=term.term,
            why=term.why,
            previous=before.member,
        )
        for before, term in pairwise(term for term in terms if term.member)
    }
    for event in reversed(without_copies(events)):
        if event["event"] in CHANGES:
            found.append(_change(event))
        elif (length := length_of(event)) is not None:
            period = _period(event, length)
            key = (event["term"], event["member"])
            start = begun.pop(key, None) if event["event"] == "primary" else None
            found.append(period if start is None else _with_term(period, start))
    return sorted([*found, *begun.values()], key=lambda entry: entry.at, reverse=True)


def without_copies(events: Iterable[Event]) -> list[Event]:
    """Return the events, newest first, with only the first report of each change of the dynamic
    configuration. Every member reports those, since any member may be down at the time."""
    reporters: dict[tuple[str, int], set[str]] = {}
    found: list[Event] = []
    for event in sorted(events, key=lambda event: event["ts"]):
        if (version := event.get("config_version")) is not None:
            members = reporters.setdefault((event["event"], version), set())
            if event["member"] in members:
                members.clear()  # A DCS that has lost its data uses its versions again.
            members.add(event["member"])
            if len(members) > 1:
                continue
        found.append(event)
    return found[::-1]


def _change(event: Event) -> Entry:
    return Entry(
        at=event["ts"],
        kind=event["event"],
        member="" if "config_version" in event else event["member"],
        term=event["term"],
        why=event["why"],
        keys=tuple(event.get("keys", ())),
    )


def _period(event: Event, length: Length) -> Entry:
    cause = event.get("cause", "")
    return Entry(
        at=event["ts"],
        kind=DOWNTIME,
        member=event["member"],
        term=event["term"],
        why=DESCRIPTIONS.get(cause, event["why"]),
        length=length,
        cause=cause,
        parts_ms=event.get("parts_ms", {}),
    )


def _with_term(period: Entry, start: Entry) -> Entry:
    """The register's reason for a new term is the better one, but does not know of a long stop."""
    is_long = period.cause in (Cause.SHUTDOWN, Cause.DOWN)
    why = f"{period.why}; {start.why}" if is_long else start.why
    return replace(period, why=why, previous=start.previous)


def _duration(ms: int) -> str:
    seconds = ms / 1000
    if seconds < 1:
        return f"{ms} ms"
    if seconds < 120:
        return f"{seconds:.2f} s" if seconds < 10 else f"{seconds:.1f} s"
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{seconds / 3600:.1f} h"
