"""Sends WAL from the disk of a member whose PostgreSQL has stopped to a standby that lacks it."""

import json
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import aiohttp
from aiohttp import web
from yarl import URL

from pgregent.adapters import dns, http
from pgregent.api.body import read_signed
from pgregent.api.configuration import error
from pgregent.api.signing import HEADER, WAL, is_signed, sign
from pgregent.core.errors import Refused, Unavailable
from pgregent.ports.keyring import Key, accepted

TIMEOUT_S = 5.0
TIMELINE = "Pgregent-Timeline"

Read = Callable[[int, int, int], Awaitable[tuple[int, bytes]]]
"""Reads a part of a segment, given its number and the part's start and end; also returns the
segment's timeline."""


class WalParts:
    """The endpoint. Answers 409 with the reason if there is no such WAL, or PostgreSQL runs."""

    def __init__(self, key: Key, read: Read) -> None:
        self._key, self._read = key, read

    def routes(self) -> list[web.RouteDef]:
        """What the agent's web application mounts."""
        return [web.post(WAL, self._answer)]

    async def _answer(self, request: web.Request) -> web.Response:
        asked = await read_signed(request, self._key, number=int, start=int, end=int)
        try:
            timeline, data = await self._read(asked["number"], asked["start"], asked["end"])
        except Refused as refused:
            return error(409, str(refused))
        signature = sign(self._key, _answered(asked, timeline), data)
        return web.Response(body=data, headers={TIMELINE: str(timeline), HEADER: signature})


@dataclass(frozen=True, slots=True)
class FetchWal:
    """Asks another member's agent, with requests that are signed with the cluster's `key`."""

    key: Key
    tls: ssl.SSLContext | None

    async def part(self, api_url: str, number: int, start: int, end: int) -> tuple[int, bytes]:
        """A part of a segment, and the segment's timeline. Raises Unavailable."""
        asked = {"number": number, "start": start, "end": end}
        body, url = json.dumps(asked).encode(), URL(api_url).with_path(WAL)
        reason = ""
        for key in accepted(self.key):
            status, timeline, signature, data = await self._post(url, body, sign(key, WAL, body))
            if status == 200 and is_signed(key, _answered(asked, timeline), data, signature):
                return timeline, data
            reason = f"{status}: {data[:500].decode(errors='replace')}"
            if status != 401:
                break  # After a 401 try the earlier key: that agent may not have the new one yet.
        raise Unavailable("peer", f"no WAL from {url}: {reason}")

    async def _post(self, url: URL, body: bytes, signature: str) -> tuple[int, int, str, bytes]:
        await dns.learn([url.raw_host or ""])
        headers = {HEADER: signature}
        try:
            async with (
                http.session(self.tls, TIMEOUT_S) as session,
                session.post(url, data=body, headers=headers, allow_redirects=False) as answer,
            ):
                timeline = int(answer.headers.get(TIMELINE, "0"))
                return answer.status, timeline, answer.headers.get(HEADER, ""), await answer.read()
        except (aiohttp.ClientError, OSError, ValueError) as failed:
            raise Unavailable("peer", f"no answer from {url}: {failed!r}") from None


def _answered(asked: dict[str, int], timeline: int) -> str:
    """What the answer's signature covers besides the data."""
    return f"{WAL} {asked['number']} {asked['start']} {asked['end']} {timeline}"
