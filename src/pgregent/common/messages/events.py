"""The document of GET /pgregent/events, and the lines of an agent's event log."""

from typing import NotRequired, TypedDict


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
