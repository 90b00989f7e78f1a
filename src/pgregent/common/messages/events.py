"""The document of GET /pgregent/events, and the lines of an agent's event log."""

from collections.abc import Mapping
from typing import NotRequired, TypedDict, cast

EVENTS_PATH = "/pgregent/events"
STALLS_PATH = "/pgregent/stalls"


class LoggedEvent(TypedDict):
    """The fields that every line of an agent's event log has."""

    v: int
    ts: float
    event: str
    member: str
    why: str


class SetAsideEvent(LoggedEvent):
    """Data was preserved in `path`. Agents log this event, but do not serve it."""

    path: str
    bytes: int


class Event(LoggedEvent):
    term: int
    how: NotRequired[str]
    outage_ms: NotRequired[int]
    """The upper bound of the write downtime that has ended with this event. Only the events
    `primary` and `downtime` have it."""
    outage_min_ms: NotRequired[int]
    """Its lower bound."""
    cause: NotRequired[str]
    """Why writes had stopped; see history/decisions/stop.py."""
    parts_ms: NotRequired[dict[str, int]]
    """The duration of each phase of that downtime."""
    keys: NotRequired[list[str]]
    """The names of the configuration's keys that have changed."""
    config_version: NotRequired[int]
    """The DCS's version of the changed configuration, which is the same in each member's event."""


class AgentStoppedEvent(Event):
    """An agent's last event. It has what the next one needs to time a downtime, as Unix times."""

    writable_at: NotRequired[float]
    unwritable_at: NotRequired[float]


class EventsDocument(TypedDict):
    v: int
    events: list[Event]
    history: list[Event]
    """The events about downtimes, pauses and the configuration. They reach further back."""


def parse_events(member: str, answer: Mapping[str, object]) -> list[Event]:
    """Return the valid events in an agent's response, which may come from another release. Those of
    its history that are older than the others come first."""
    recent = _valid_events(member, answer.get("events"))
    history = _valid_events(member, answer.get("history"))
    return [*(event for event in history if event not in recent), *recent]


def _valid_events(member: str, events: object) -> list[Event]:
    found = cast(list[object], events) if isinstance(events, list) else []
    return [{**event, "member": member} for one in found if (event := _valid_event(one))]


def _valid_event(value: object) -> Event | None:
    if not isinstance(value, dict):
        return None
    event = cast(Event, value)
    expected = (
        (event.get("ts"), int | float),
        (event.get("event"), str),
        (event.get("why"), str),
        (event.get("term"), int),
        (event.get("outage_ms", 0), int),
        (event.get("outage_min_ms", 0), int),
        (event.get("cause", ""), str),
        (event.get("keys", []), list),
        (event.get("config_version", 0), int),
    )
    return event if all(isinstance(found, kind) for found, kind in expected) else None
