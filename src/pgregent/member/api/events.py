"""GET /pgregent/events: this member's recent events. Also collects all members' for the web
page."""

import asyncio
import ssl
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Protocol, cast

from aiohttp import web

from pgregent.common.client.client import TIMEOUT_S, Client
from pgregent.common.messages.events import (
    EVENTS_PATH,
    Event,
    EventsDocument,
    LoggedEvent,
    parse_events,
)
from pgregent.common.utilities.threads import wait_for_thread
from pgregent.member.api.body import invalid_value
from pgregent.member.api.node import Node
from pgregent.member.api.server import read_routes
from pgregent.member.history.decisions.entries import without_copies

VERSION = 1
MAX_LIMIT = 2000
_PRIVATE_EVENT = "set_aside"
"""This event is not served, because it names directories on the host."""


class OwnEvents(Protocol):
    """This member's events, oldest first; see agent/event_log.py. Any thread may ask."""

    def recent(self) -> Sequence[LoggedEvent]: ...

    def history(self) -> Sequence[LoggedEvent]: ...

    def read(self, limit: int) -> Sequence[LoggedEvent]: ...


class Events:
    """Serves this member's events, and caches those of the others."""

    def __init__(self, node: Node, own: OwnEvents, tls: ssl.SSLContext | None) -> None:
        self._node = node
        self._own = own
        self._client = Client(tls=tls, waits_for_names=False)
        self._others: dict[str, list[Event]] = {}
        self._working = asyncio.Lock()
        self._collecting = asyncio.Lock()

    def routes(self) -> list[web.RouteDef]:
        return read_routes(EVENTS_PATH, self._serve)

    async def refresh(self) -> None:
        """Fetch the other members' events, within one second. A member that does not respond keeps
        its earlier events."""
        for name, answer in (await self._ask_others(EVENTS_PATH)).items():
            if "events" in answer:
                self._others[name] = parse_events(name, answer)

    def all(self) -> list[Event]:
        """Return the recent events and the history of all members, newest first."""
        return self._merged(self._document(self._own.recent()), self._others)

    async def older(self, limit: int) -> list[Event]:
        """Like `all`, but with the last `limit` events of each member that responds. Callers take
        turns, because the answers are large, and are decoded on the loop."""
        async with self._collecting:
            answers = await self._ask_others(f"{EVENTS_PATH}?limit={limit}")
            cached = dict(self._others)

            def merge() -> list[Event]:
                others = {name: parse_events(name, one) for name, one in answers.items() if one}
                return self._merged(self._read(limit), cached | others)

            return await self._in_thread(merge)

    async def _ask_others(self, path: str) -> dict[str, dict[str, Any]]:
        return (await self._client.get_all(self._node.heard_urls, path, TIMEOUT_S)).answers

    def _merged(self, own: EventsDocument, others: dict[str, list[Event]]) -> list[Event]:
        by_member = (parse_events(self._node.state.me.name, own), *others.values())
        return without_copies(event for events in by_member for event in events)

    async def _serve(self, request: web.Request) -> web.Response:
        if "limit" in request.query:
            limit = requested_limit(request)
            return web.json_response(await self._in_thread(lambda: self._read(limit)))
        return web.json_response(self._document(self._own.recent()))

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        """Anybody may ask, and must occupy neither the agent's loop nor all its threads."""
        async with self._working:
            return await wait_for_thread(asyncio.to_thread(work))

    def _read(self, limit: int) -> EventsDocument:
        return self._document(self._own.read(limit))

    def _document(self, events: Iterable[LoggedEvent]) -> EventsDocument:
        return EventsDocument(
            v=VERSION, events=self._public(events), history=self._public(self._own.history())
        )

    def _public(self, events: Iterable[LoggedEvent]) -> list[Event]:
        """Mask the events again, because not all of them come from this agent's core."""
        mask = self._node.texts.mask
        shown = [cast(Event, dict(one)) for one in events if one.get("event") != _PRIVATE_EVENT]
        for event in shown:
            event["why"] = mask(str(event.get("why", "")))
            if "keys" in event:
                event["keys"] = [mask(key) for key in event["keys"]]
        return shown


def requested_limit(request: web.Request) -> int:
    """Return the query's `limit`. Raises HTTPBadRequest."""
    text = request.query.get("limit", "100")
    if not (text.isascii() and text.isdigit() and len(text) < 9 and 0 < int(text) <= MAX_LIMIT):
        raise invalid_value("limit", text, f"a number from 1 to {MAX_LIMIT}")
    return int(text)
