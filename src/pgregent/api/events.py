"""GET /pgregent/events: what this member did last. And what all members did, for the web page."""

import ssl
from collections.abc import Callable, Sequence

from aiohttp import web

from pgregent.api.ask_members import ask_others
from pgregent.api.client import EVENTS_PATH, Event, events_of
from pgregent.api.node import Node
from pgregent.api.server import reads

VERSION = 1
_NOT_FOR_ALL = "set_aside"
"""This event names directories of the host."""

Newest = Callable[[], Sequence[Event]]
"""Returns this member's newest events, the oldest of them first."""


class Events:
    """The endpoint, and the newest events of all members."""

    def __init__(self, node: Node, newest: Newest, tls: ssl.SSLContext | None) -> None:
        self._node, self._newest, self._tls = node, newest, tls
        self._others: dict[str, list[Event]] = {}

    def routes(self) -> list[web.RouteDef]:
        """The endpoint."""
        return reads(
            EVENTS_PATH, lambda _: web.json_response({"v": VERSION, "events": self._own()})
        )

    async def ask(self) -> None:
        """Ask the other members' agents; takes at most a second. What a member told before is kept
        while it does not answer."""
        for name, answer in (await ask_others(self._node, self._tls, EVENTS_PATH)).items():
            if "events" in answer:
                self._others[name] = events_of(name, answer)

    def all(self) -> list[Event]:
        """The newest events of all members, the newest first."""
        told = (event for events in self._others.values() for event in events)
        return sorted([*self._own(), *told], key=lambda event: event["ts"], reverse=True)

    def _own(self) -> list[Event]:
        return [event for event in self._newest() if event.get("event") != _NOT_FOR_ALL]
