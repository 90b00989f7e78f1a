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
    """The write downtime that has ended with this event. Only the event `primary` has it."""
    parts_ms: NotRequired[dict[str, int]]
    """The duration of each phase of that downtime."""


class EventsDocument(TypedDict):
    v: int
    events: list[Event]
