"""Sends WAL from a member whose PostgreSQL is stopped to a standby that is missing it."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from aiohttp import web
from yarl import URL

from pgregent.common.client.client import PEER, Client
from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import WAL
from pgregent.common.ports.keyring import Key
from pgregent.member.api.signed.route import Data, Served, signed_route

TIMELINE = "Pgregent-Timeline"

ReadWal = Callable[[int, int, int], Awaitable[tuple[int, bytes]]]
"""Reads a byte range of a segment, given its number, start and end. Returns timeline and data."""


@dataclass(frozen=True, kw_only=True)
class FetchWal(Request[bytes]):
    """Ask for the bytes from `start` to `end` of the segment with this `number`."""

    path = WAL
    is_private = True

    number: int
    start: int
    end: int


def routes(key: Key, read: ReadWal) -> list[web.RouteDef]:
    """Return the route. It responds 409 if the WAL is not there, or PostgreSQL is running."""

    async def post(request: FetchWal) -> Data:
        timeline, data = await read(request.number, request.start, request.end)
        context = _signed_context(request, str(timeline))
        return Data(body=data, context=context, headers={TIMELINE: str(timeline)})

    return [signed_route(key, Served(FetchWal, post))]


async def fetch_wal(
    client: Client, api_url: str, number: int, start: int, end: int
) -> tuple[int, bytes]:
    """Return the timeline and a byte range of another member's segment. Raises Unavailable."""
    request = FetchWal(number=number, start=start, end=end)
    reply = await client.post(PEER, api_url, request)
    timeline = reply.header(TIMELINE)
    what = f"WAL from {URL(api_url).with_path(WAL)}"
    data = reply.signed_data(_signed_context(request, timeline), what)
    return int(timeline), data


def _signed_context(request: FetchWal, timeline: str) -> str:
    """Return the text that the response's signature covers besides the data."""
    return f"{WAL} {request.number} {request.start} {request.end} {timeline}"
