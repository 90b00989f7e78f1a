"""Sends WAL from a member whose PostgreSQL is stopped to a standby that is missing it."""

import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from aiohttp import web
from yarl import URL

from pgregent.api.body import read_signed
from pgregent.api.forward import SignedClient
from pgregent.api.responses import json_errors
from pgregent.api.signing import HEADER, WAL, is_signed, sign
from pgregent.core.errors import Unavailable
from pgregent.ports.keyring import Key

TIMELINE = "Pgregent-Timeline"

ReadWal = Callable[[int, int, int], Awaitable[tuple[int, bytes]]]
"""Reads a byte range of a segment, given its number, start and end. Returns timeline and data."""


def routes(key: Key, read: ReadWal) -> list[web.RouteDef]:
    """Return the route. It responds 409 if the WAL is not there, or PostgreSQL is running."""

    async def post(request: web.Request) -> web.Response:
        fields = await read_signed(request, key, number=int, start=int, end=int)
        timeline, data = await read(fields["number"], fields["start"], fields["end"])
        signature = sign(key, _signed_context(fields, str(timeline)), data)
        return web.Response(body=data, headers={TIMELINE: str(timeline), HEADER: signature})

    return [web.post(WAL, json_errors(post))]


@dataclass(frozen=True, slots=True)
class WalClient:
    """Fetches WAL from another member's agent, with requests signed with the cluster's `key`."""

    key: Key
    tls: ssl.SSLContext | None

    async def fetch(self, api_url: str, number: int, start: int, end: int) -> tuple[int, bytes]:
        """Return the timeline and a byte range of a segment. Raises Unavailable."""
        fields = {"number": number, "start": start, "end": end}
        reply = await SignedClient(self.key, self.tls).post(api_url, WAL, fields)
        timeline, signature = reply.headers.get(TIMELINE, ""), reply.headers.get(HEADER, "")
        covered = _signed_context(fields, timeline)
        if reply.status == 200 and is_signed(reply.key, covered, reply.body, signature):
            return int(timeline), reply.body
        raise Unavailable(
            "peer", f"could not fetch WAL from {URL(api_url).with_path(WAL)}: {reply}"
        )


def _signed_context(fields: dict[str, int], timeline: str) -> str:
    """Return the text that the response's signature covers besides the data."""
    return f"{WAL} {fields['number']} {fields['start']} {fields['end']} {timeline}"
