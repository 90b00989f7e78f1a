"""Sends an agent's signed requests to the other members, at the URLs in their heartbeats."""

import ssl
from dataclasses import dataclass

from pgregent.common.adapters.http import SYSTEM_CAS
from pgregent.common.messages.operations import StartSwitchover
from pgregent.common.messages.request import Request, Started
from pgregent.common.ports.keyring import Key
from pgregent.common.utilities.api_urls import api_address
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Switchover
from pgregent.member.api.exchange import Endpoint, Reply

TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class SignedClient:
    """Sends requests that are signed with the cluster's `key`."""

    key: Key
    tls: ssl.SSLContext | None

    async def switchover(self, api_url: str, event: Switchover) -> None:
        """Start a switchover on the agent at `api_url`. Raises the errors of `start`."""
        request = StartSwitchover(
            term=event.term,
            candidate=event.candidate,
            site=event.site,
            empty_unlogged_tables=event.empties_unlogged,
        )
        await self.start(api_url, request)

    async def start(self, api_url: str, request: Request[Started]) -> None:
        """Start an operation on the agent at `api_url`. Raises Refused with that agent's reason,
        and Unavailable."""
        reply = await self.send(api_url, request)
        if reply.status == 409:
            raise Refused(reply.reason, reply.code)
        if reply.status != 202:
            raise Unavailable("peer", f"{request.path} of {api_url} returned {reply}")

    async def send(self, api_url: str, request: Request[object]) -> Reply:
        """Sign and send a request, and return the response. Raises Unavailable."""
        if (address := api_address(api_url)) is None:
            raise Unavailable("peer", f"{api_url!r} is not the address of an agent")
        tls = (self.tls or SYSTEM_CAS) if api_url.startswith("https:") else None
        return await Endpoint("of another member", address, tls).post(self.key, request, TIMEOUT_S)
