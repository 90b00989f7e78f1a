"""Sends WAL from a member whose PostgreSQL is stopped to a standby that is missing it."""

import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from aiohttp import web
from yarl import URL

from pgregent.api.body import read_signed
from pgregent.api.forward import Forward
from pgregent.api.server import json_errors
from pgregent.api.signing import HEADER, WAL, is_signed, sign
from pgregent.core.errors import Unavailable
from pgregent.ports.keyring import Key

TIMELINE = "Pgregent-Timeline"

Read = Callable[[int, int, int], Awaitable[tuple[int, bytes]]]
"""Reads a byte range of a segment, given its number, start and end. Returns timeline and data."""


def routes(key: Key, read: Read) -> list[web.RouteDef]:
    """Return the route. It responds 409 if the WAL is not there, or PostgreSQL is running."""

    async def post(request: web.Request) -> web.Response:
        asked = await read_signed(request, key, number=int, start=int, end=int)
        timeline, data = await read(asked["number"], asked["start"], asked["end"])
        signature = sign(key, _answered(asked, str(timeline)), data)
        return web.Response(body=data, headers={TIMELINE: str(timeline), HEADER: signature})

    return [web.post(WAL, json_errors(post))]


@dataclass(frozen=True, slots=True)
class FetchWal:
    """Fetches WAL from another member's agent, with requests signed with the cluster's `key`."""

    key: Key
    tls: ssl.SSLContext | None

    async def part(self, api_url: str, number: int, start: int, end: int) -> tuple[int, bytes]:
        """Return the timeline and a byte range of a segment. Raises Unavailable."""
        asked = {"number": number, "start": start, "end": end}
        reply = await Forward(self.key, self.tls).post(api_url, WAL, asked)
        timeline, signature = reply.headers.get(TIMELINE, ""), reply.headers.get(HEADER, "")
        covered = _answered(asked, timeline)
        if reply.status == 200 and is_signed(reply.key, covered, reply.body, signature):
            return int(timeline), reply.body
        raise Unavailable(
            "peer", f"could not fetch WAL from {URL(api_url).with_path(WAL)}: {reply}"
        )


def _answered(asked: dict[str, int], timeline: str) -> str:
    """Return the text that the response's signature covers besides the data."""
    return f"{WAL} {asked['number']} {asked['start']} {asked['end']} {timeline}"
