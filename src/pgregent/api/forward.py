"""Sends signed requests to other members' agents.

Commands use `client/agent_requests.py` instead, because importing aiohttp would slow their start.
"""

import json
import ssl
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

import aiohttp
from yarl import URL

from pgregent.adapters import dns, http
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Switchover
from pgregent.messages.operations import StartSwitchover
from pgregent.messages.request import Request, Started
from pgregent.messages.signing import HEADER, is_signed, sign_request
from pgregent.ports.keyring import Key, accepted

TIMEOUT_S = 5.0


class Reply(NamedTuple):
    """An agent's response to a request that was signed with `key`."""

    status: int
    headers: Mapping[str, str]
    body: bytes
    key: bytes

    def has_signed_data(self, context: str) -> bool:
        """True for a success whose signature covers `context` and the body."""
        signature = self.headers.get(HEADER, "")
        return self.status == 200 and is_signed(self.key, context, self.body, signature)

    def __str__(self) -> str:
        return f"{self.status}: {self.body[:500].decode(errors='replace')}"


@dataclass(frozen=True, slots=True)
class SignedClient:
    """Requests are signed with the cluster's `key`."""

    key: Key
    tls: ssl.SSLContext | None

    async def switchover(self, api_url: str, event: Switchover) -> None:
        """Start a switchover on the agent at `api_url`. Raises the errors of `start`."""
        request = StartSwitchover(term=event.term, candidate=event.candidate, site=event.site)
        await self.start(api_url, request)

    async def start(self, api_url: str, request: Request[Started]) -> None:
        """Start an operation on the agent at `api_url`. Raises Refused with that agent's reason,
        and Unavailable."""
        reply = await self.send(api_url, request)
        if reply.status == 409:
            with suppress(ValueError):
                error = json.loads(reply.body)
                raise Refused(str(error.get("error")), str(error.get("code", "")))
        if reply.status != 202:
            raise Unavailable("peer", f"{URL(api_url).with_path(request.path)} returned {reply}")

    async def send(self, api_url: str, request: Request[object]) -> Reply:
        """Sign and send a request, and return the response. Raises Unavailable."""
        url = URL(api_url).with_path(request.path)
        await dns.resolve_first([url.raw_host or ""])
        reply = Reply(status=401, headers={}, body=b"", key=b"")
        for key in accepted(self.key):
            body, headers = sign_request(key, request)
            try:
                async with (
                    http.session(self.tls, TIMEOUT_S) as session,
                    session.post(
                        url, data=body, headers=headers, allow_redirects=False
                    ) as response,
                ):
                    reply = Reply(
                        status=response.status,
                        headers=response.headers,
                        body=await response.read(),
                        key=key,
                    )
            except (aiohttp.ClientError, OSError, ValueError) as error:
                raise Unavailable("peer", f"no response from {url}: {error!r}") from None
            if reply.status != 401:
                break  # After a 401, try the previous key: that agent may not have the new one yet.
        return reply
