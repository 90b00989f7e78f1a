"""The cluster's web page, which every agent serves at /ui."""

import asyncio
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from aiohttp import web
from yarl import URL

from pgregent import __version__
from pgregent.common.client.client import TIMEOUT_S, Client
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.member.api.events import Events, requested_limit
from pgregent.member.api.node import Node
from pgregent.member.api.patroni_documents import version_of
from pgregent.member.api.server import read_routes
from pgregent.operations.web_page import member_actions
from pgregent.operations.web_page.history import newest
from pgregent.operations.web_page.last_hour import LastHour
from pgregent.operations.web_page.streams import Streams
from pgregent.operations.web_page.view import ui_address, view

TICK_S = 0.1
"""The longest delay, in seconds, before an open page is sent a change."""
SURVEY_EVERY_S = 4.0
"""The pause between two checks of the DCS's servers while a page is open."""
_FOLDER = Path(__file__).parent / "static"
_PAGE = "index.html"
_CONTENT_TYPES = {
    ".css": "text/css",
    ".html": "text/html",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
}
_ORIGIN = re.compile(r"https?://[A-Za-z0-9.:\[\]-]+")
HEADERS = {
    "Cache-Control": "no-cache",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


class _StaticFiles:
    """The page and its files, from memory."""

    def __init__(self) -> None:
        self._files = {path.name: path.read_bytes() for path in _FOLDER.iterdir()}

    def page(self, others: Iterable[str]) -> web.Response:
        """Return the page. It may connect only to its own agent and to the addresses in `others`,
        which it probes when its own agent is down."""
        return self._response(_PAGE, policy(others))

    def routes(self) -> list[web.RouteDef]:
        """Return the route for the other files."""
        return read_routes("/ui/{file}", self._file)

    def _file(self, request: web.Request) -> web.Response:
        name = request.match_info["file"]
        if name not in self._files or name == _PAGE:
            raise web.HTTPNotFound
        return self._response(name, policy(()))

    def _response(self, name: str, allowed: str) -> web.Response:
        headers = {**HEADERS, "Content-Security-Policy": allowed}
        return web.Response(
            body=self._files[name],
            content_type=_CONTENT_TYPES[Path(name).suffix],
            charset="utf-8",
            headers=headers,
        )


def policy(others: Iterable[str]) -> str:
    """Return the Content-Security-Policy. Addresses that would break its syntax are omitted."""
    origins = {str(URL(address).origin()) for address in others}
    sources = ["'self'", *sorted(origin for origin in origins if _ORIGIN.fullmatch(origin))]
    return (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
        f"connect-src {' '.join(sources)}; base-uri 'none'; form-action 'none'; "
        "frame-ancestors 'none'; require-trusted-types-for 'script'"
    )


class Site:
    """Sends three events to each page: `hour` with the last hour's readings when it connects, `now`
    with the newest reading every second, and `cluster` after each change."""

    def __init__(self, node: Node, events: Events, client: Client) -> None:
        self._node = node
        self._events = events
        self._client = Client(tls=client.tls, waits_for_names=False)
        self._versions = {node.state.me.name: __version__}
        self._actions = member_actions.routes(node, client)
        self._files = _StaticFiles()
        self._hour = LastHour(node)
        self._streams = Streams(self._initial_events)
        self._changed = asyncio.Event()
        self._opened = asyncio.Event()
        self._needs_survey = asyncio.Event()

    def routes(self) -> list[web.RouteDef]:
        stream = web.get("/ui/stream", self._streams.serve, allow_head=False)
        page = read_routes("/ui", self._page)
        files = self._files.routes()
        events = self._events.routes()
        older = web.get("/ui/events", self._older_events, allow_head=False)
        return [*page, stream, older, *self._actions, *files, *events]

    def start(self, runner: Runner) -> None:
        """Update the pages until the runner ends, then close their connections."""
        runner.repeat(WorkPlan(name="sampling the web page's chart", interval=1.0), self._sample)
        runner.keep_running("sending changes to web pages", self._send_changes)
        runner.keep_running("asking the DCS for web pages", self._survey_dcs)
        runner.keep_running("asking the other members for web pages", self._poll_peers)
        runner.at_end(self._streams.close)

    async def _sample(self) -> None:
        self._streams.send("now", self._hour.sample())

    async def _send_changes(self) -> None:
        """Send each change of the cluster while a page is open."""
        while True:
            self._opened.clear()
            if not self._streams:
                await self._opened.wait()
            elif self._streams.send("cluster", self._view()):
                self._changed.set()
            await asyncio.sleep(TICK_S)

    async def _survey_dcs(self) -> None:
        """Keep the forecasts' knowledge of the DCS's servers valid while a page is open."""
        while True:
            if not self._streams:
                self._needs_survey.clear()
                await self._needs_survey.wait()
            await self._node.dcs_survey.refresh()
            await asyncio.sleep(SURVEY_EVERY_S)

    async def _poll_peers(self) -> None:
        """While a page is open, query the other members after each change and every second."""
        while True:
            if self._streams:
                await asyncio.gather(self._events.refresh(), self._fetch_versions())
                await asyncio.sleep(TICK_S)
            self._changed.clear()
            try:
                async with asyncio.timeout(1.0 if self._streams else None):
                    await self._changed.wait()
            except TimeoutError:
                continue

    async def _fetch_versions(self) -> None:
        """Fetch the other agents' versions. An agent that is down keeps its last known version."""
        documents = await self._client.get_all(self._node.heard_urls, "/patroni", TIMEOUT_S)
        for name, document in documents.answers.items():
            if version := version_of(document):
                self._versions[name] = version

    def _initial_events(self) -> Mapping[str, Any]:
        self._changed.set()
        self._opened.set()
        self._needs_survey.set()
        return {"hour": list(self._hour.readings), "cluster": self._view()}

    def _view(self) -> dict[str, Any]:
        self._node.last_checks.renew_if_old(self._node.clock())
        return view(self._node, self._events.all(), self._versions)

    async def _older_events(self, request: web.Request) -> web.Response:
        limit = requested_limit(request)
        return web.json_response(newest(await self._events.older(limit), limit))

    def _page(self, _: web.Request) -> web.Response:
        found = (ui_address(record.api_url) for record in self._node.peer_records)
        return self._files.page(address for address in found if address is not None)
