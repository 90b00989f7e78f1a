"""GET /pgregent/events: this member's recent events. Also collects all members' for the web
page."""

import ssl
from collections.abc import Callable, Sequence
from typing import cast

from aiohttp import web

from pgregent.api.client import EVENTS_PATH, parse_events
from pgregent.api.node import Node
from pgregent.api.query_peers import query_peers
from pgregent.api.server import read_routes
from pgregent.messages.events import Event, EventsDocument, LoggedEvent

VERSION = 1
_PRIVATE_EVENT = "set_aside"
"""This event is not served, because it names directories on the host."""

RecentEvents = Callable[[], Sequence[LoggedEvent]]
"""Returns this member's recent events, oldest first."""


class Events:
    """Serves this member's events, and caches those of the others."""

    def __init__(self, node: Node, newest: RecentEvents, tls: ssl.SSLContext | None) -> None:
        self._node = node
        self._newest = newest
        self._tls = tls
        self._others: dict[str, list[Event]] = {}

    def routes(self) -> list[web.RouteDef]:
        return read_routes(
            EVENTS_PATH, lambda _: web.json_response(EventsDocument(v=VERSION, events=self._own()))
        )

    async def refresh(self) -> None:
        """Fetch the other members' events, within one second. A member that does not respond keeps
        its earlier events."""
        for name, answer in (await query_peers(self._node, self._tls, EVENTS_PATH)).items():
            if "events" in answer:
                self._others[name] = parse_events(name, answer)

    def all(self) -> list[Event]:
        """Return the recent events of all members, newest first."""
        others = (event for events in self._others.values() for event in events)
        return sorted([*self._own(), *others], key=lambda event: event["ts"], reverse=True)

    def _own(self) -> list[Event]:
        """Mask the events again, because not all of them come from this agent's core."""
        shown = (event for event in self._newest() if event.get("event") != _PRIVATE_EVENT)
        mask = self._node.texts.mask
        return [cast(Event, {**event, "why": mask(str(event.get("why", "")))}) for event in shown]
