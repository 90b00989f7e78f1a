"""Accepts the peer channel's connections on the agent's HTTP port, and authenticates them."""

import asyncio
import contextlib
from collections.abc import Generator
from functools import partial

from aiohttp import web

from pgregent.common.adapters.listener.connection import mark_verified
from pgregent.common.adapters.peers import auth, timers
from pgregent.common.adapters.peers.auth import Role
from pgregent.common.adapters.peers.link import Link
from pgregent.common.adapters.peers.links import Links
from pgregent.common.adapters.peers.own_end import OwnEnd
from pgregent.common.adapters.peers.websocket import (
    CLOSE_TIMEOUT_S,
    MAX_FRAME_BYTES,
    PATIENT,
    Ended,
    Wire,
)
from pgregent.common.ports.keyring import accepted, accepted_of_watchers, reload_key
from pgregent.core.errors import Refused

MAX_SUBSCRIBERS = 64
"""The most gates and watchers that an agent serves at one time."""


class Acceptor:
    """Turns the connections of peers and subscribers into links."""

    def __init__(self, own: OwnEnd, links: Links) -> None:
        self._own = own
        self._links = links
        self._unauthenticated: set[asyncio.Transport] = set()
        self.last_refusal = ""
        """Which connection was last rejected, and why. It may explain why a peer is absent."""

    def abort_handshakes(self) -> None:
        """Close the connections that have not proved a key yet."""
        for transport in list(self._unauthenticated):
            transport.abort()

    async def accept(self, request: web.Request) -> web.StreamResponse:
        """Turn a request into a WebSocket, authenticate it, and run it to its end."""
        if not self._own.is_open:
            raise web.HTTPServiceUnavailable(text="the agent is starting or stopping\n")
        ws = web.WebSocketResponse(
            timeout=CLOSE_TIMEOUT_S,
            autoping=False,
            autoclose=False,
            compress=False,
            max_msg_size=MAX_FRAME_BYTES + 1,
        )
        try:
            await ws.prepare(request)
            transport = request.transport
            if transport is None:
                raise ConnectionResetError
            wire = Wire(ws, transport.get_extra_info("socket"))
        except OSError:
            return web.Response(status=400)  # The peer has hung up, and will not read this.
        reason = f"{self._own.name} closed the connection"
        try:
            with self._track_unauthenticated(transport):
                link = await self._authenticate(wire)
            mark_verified(request)
            link.needs_repeats = link.role is Role.SUBSCRIBER and PATIENT not in request.query
            reason = await self._links.serve(link)
        except Refused as error:
            reason = str(error)
            self.last_refusal = f"a connection from {request.remote} was rejected: {reason}"
        except (Ended, ConnectionError) as error:
            reason = str(error)
        finally:
            await wire.close(reason)
        return ws

    @contextlib.contextmanager
    def _track_unauthenticated(self, transport: asyncio.Transport) -> Generator[None]:
        """Let `abort_handshakes` close this connection during the block."""
        self._unauthenticated.add(transport)
        try:
            yield
        finally:
            self._unauthenticated.discard(transport)

    async def _authenticate(self, wire: Wire) -> Link:
        """Have the other end prove a key, and return its link. Raises Ended and Refused."""
        challenge = auth.make_challenge()
        await wire.send(challenge)
        frame = await wire.receive(timers.HANDSHAKE_S)
        holds = partial(auth.is_hello_of, challenge=challenge, frame=frame)
        if not any(map(holds, accepted_of_watchers(self._own.key))):
            await reload_key(self._own.key)
        key = next(filter(holds, accepted_of_watchers(self._own.key)), accepted(self._own.key)[0])
        hello = auth.check_hello(key, challenge, frame)
        if hello.role is Role.PEER and key not in accepted(self._own.key):
            raise Refused("wrong key: a member also needs the superuser's password of the others")
        self._check_claim(hello)
        await wire.send(auth.make_welcome(key, challenge, frame))
        session = auth.acceptor_session(key, challenge, frame)
        return Link(hello.role, hello.name, wire, session, key=key)

    def _check_claim(self, hello: auth.Hello) -> None:
        """Raise Refused unless the sender of this hello may connect to this agent."""
        if hello.to != self._own.name:
            raise Refused(
                f"this is {self._own.name}, not {hello.to}: correct the address of {hello.to}"
            )
        if hello.role is Role.SUBSCRIBER:
            known = {link.name for link in self._links if link.role is Role.SUBSCRIBER}
            if len(known) >= MAX_SUBSCRIBERS and hello.name not in known:
                raise Refused(f"{len(known)} subscribers are connected already")
        elif hello.name not in self._own.peers:
            raise Refused(f"{hello.name} is not a member known to {self._own.name}")
        elif self._own.dials(hello.name):
            raise Refused(f"{self._own.name} connects to {hello.name}, not the other way round")
