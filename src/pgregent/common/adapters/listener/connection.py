"""One connection to a port, between its socket and aiohttp. It counts what the connection holds.

Nothing is subtracted while the connection lasts, because aiohttp does not tell what it has freed.
Instead, a connection that has carried much ends after its response.
"""

import asyncio
import gc
import json
import logging
import math
import socket
import ssl
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, cast

from aiohttp import web

from pgregent.common.adapters.listener.budget import CONNECTION_BYTES, Budget, Claim
from pgregent.common.adapters.listener.turns import Turns

_TLS_BYTES = 448 << 10
"""What a caller can make the buffers of OpenSSL and of the event loop hold, unseen from here."""
_STREAM_RECEIVE_BYTES = 4096
_COPIES = 2
"""Headers are kept both raw and decoded, and a body is copied when it is complete."""
_COPIES_WITH_TLS = 4
"""The buffers for encrypted data grow with the traffic, and never shrink."""
_LINE_BYTES = 256
"""The objects for one header, or for one chunk of a body."""
_REUSED_UP_TO_BYTES = 128 << 10
_TLS_SHUTDOWN_S = 1.0
_WARN_EVERY_S = 60.0
_ERROR = json.dumps({"error": "too many requests at once; try again", "code": "overloaded"})
_REFUSAL = (
    "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nRetry-After: 1\r\n"
    f"Connection: close\r\nContent-Length: {len(_ERROR)}\r\n\r\n{_ERROR}"
).encode()

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]

log = logging.getLogger("pgregent")


class Port:
    """What the connections to one port share. `budget` is in bytes."""

    def __init__(self, budget: int, tls: ssl.SSLContext | None, handshake_s: float) -> None:
        self.budget = Budget(budget)
        self.turns = Turns()
        self.tls = tls
        self.copies = _COPIES if tls is None else _COPIES_WITH_TLS
        self.handshake_s = handshake_s
        self._warned_at = -math.inf
        self._garbage = 0

    def note_garbage(self, size: int) -> None:
        """An aborted request stays in reference cycles, and Python collects those by the number of
        objects, not by their size."""
        limit = self.budget.limit // 2
        if self._garbage <= limit < self._garbage + size:
            asyncio.get_running_loop().call_soon(self._collect_garbage)
        self._garbage += size

    def _collect_garbage(self) -> None:
        self._garbage = 0
        gc.collect()

    def warn_of_refusal(self, address: str) -> None:
        if time.monotonic() >= self._warned_at + _WARN_EVERY_S:
            self._warned_at = time.monotonic()
            log.warning(
                "refusing HTTP requests from %s, because too many arrive at once; if this lasts, "
                "stop that client or close the port for it; see docs/rest-api.md#limits",
                address,
            )


class Connection(Claim, asyncio.Protocol):
    """Its claim lasts until both the socket and the request's handler have ended."""

    def __init__(
        self, port: Port, sock: socket.socket, address: str, http: Callable[[], asyncio.Protocol]
    ) -> None:
        super().__init__(address)
        self._port = port
        self._socket = sock
        self._make_http = http
        self._http = asyncio.Protocol()
        self._transport: asyncio.Transport | None = None
        self._carried = 0
        self._is_verified = False
        self._is_refused = False
        self._request: web.Request | None = None
        self._task: asyncio.Task[Any] | None = None
        """What works for the caller now: `open`, or a request's handler."""

    async def open(self) -> None:
        """Wait for a turn, make the TLS handshake, and pass the connection to aiohttp."""
        tls = self._port.tls
        try:
            self._task = asyncio.current_task()
            self._add(CONNECTION_BYTES)
            await self._port.turns.take(self.address)
            if tls is not None:
                self._add(_TLS_BYTES)
            if self._is_refused:
                raise ConnectionAbortedError
        except ConnectionAbortedError, asyncio.CancelledError:
            self._port.budget.remove(self)
            self._socket.close()
            return
        finally:
            self._task = None
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: self,
                self._socket,
                ssl=tls,
                ssl_handshake_timeout=tls and self._port.handshake_s,
                ssl_shutdown_timeout=tls and _TLS_SHUTDOWN_S,
            )
        except OSError:
            self._port.budget.remove(self)

    async def serve(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Run a request's handler in its turn. It is cancelled if the connection is refused."""
        self._request = request
        self._task = asyncio.current_task()
        try:
            await self._port.turns.take(self.address)
            if self._is_refused or self._transport is None:
                raise asyncio.CancelledError
            return await handler(request)
        finally:
            self._request = None
            self._task = None
            self._end_if_unused()

    def count_response(self, response: web.StreamResponse) -> None:
        """Count a response whose headers are about to be sent."""
        self._carry(self._port.copies * (response.content_length or 0))
        if self._is_refused:
            raise asyncio.CancelledError
        if self._is_verified or self._carried > _REUSED_UP_TO_BYTES:
            response.force_close()

    def mark_verified(self) -> None:
        self._is_verified = True
        self._port.budget.remove(self)

    def mark_stream(self) -> None:
        """Its caller has nothing more to send, so it needs no large buffers."""
        if self._transport is None:
            return
        with suppress(OSError):
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _STREAM_RECEIVE_BYTES)
        self._add(CONNECTION_BYTES + self._carried - self.size)
        self._port.budget.keep(self)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        if self._is_refused:
            self._transport.abort()
            return
        self._http = self._make_http()
        self._http.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        if not self._is_verified:
            self._carry(self._port.copies * len(data) + _LINE_BYTES * data.count(b"\n"))
        if not self._is_refused:
            self._http.data_received(data)

    def eof_received(self) -> bool | None:
        return self._http.eof_received()

    def pause_writing(self) -> None:
        self._http.pause_writing()

    def resume_writing(self) -> None:
        self._http.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._http.connection_lost(exc)
        self._http = asyncio.Protocol()
        self._end_if_unused()

    def _end_if_unused(self) -> None:
        if self._transport is None and self._task is None:
            self._port.budget.remove(self)
            if self._carried > _REUSED_UP_TO_BYTES:
                self._port.note_garbage(self._carried)

    def _carry(self, size: int) -> None:
        if not self._is_verified and not self._is_refused:
            self._carried += size
            self._add(size)

    def _add(self, size: int) -> None:
        if not self._is_verified and not self._is_refused:
            for claim in self._port.budget.add(self, size):
                cast(Connection, claim)._refuse()

    def _refuse(self) -> None:
        """Respond with 503 if that is still possible, and free everything."""
        self._is_refused = True
        self._port.budget.remove(self)
        self._port.warn_of_refusal(self.address)
        if self._task is not None:
            self._task.cancel()
        if (transport := self._transport) is None:
            self._refuse_on_socket()
            return
        has_responded = self._request is not None and self._request.writer.output_size
        if not has_responded and not transport.is_closing():
            transport.write(_REFUSAL)
        asyncio.get_running_loop().call_soon(transport.abort)

    def _refuse_on_socket(self) -> None:
        with suppress(OSError):
            if self._port.tls is None:
                self._socket.send(_REFUSAL)
            self._socket.shutdown(socket.SHUT_RDWR)


_CONNECTION = web.RequestKey("connection", Connection)


def mark_verified(request: web.Request) -> None:
    """Take a connection out of the budget, because its caller has proved a right to change the
    cluster, or holds a key. The connection ends with this request."""
    if connection := request.get(_CONNECTION):
        connection.mark_verified()


def mark_stream(request: web.Request) -> None:
    """Let a stream outlast a burst of requests. The caller must limit the number of its streams."""
    if connection := request.get(_CONNECTION):
        connection.mark_stream()


def count_response(request: web.Request, response: web.StreamResponse) -> None:
    """Count a response before it is prepared. This cancels the handler if it does not fit."""
    if connection := request.get(_CONNECTION):
        connection.count_response(response)


@web.middleware
async def within_budget(request: web.Request, handler: Handler) -> web.StreamResponse:
    """The first middleware of an application that a `Site` serves."""
    connection = request.transport and request.transport.get_protocol()
    if not isinstance(connection, Connection):
        return await handler(request)
    request[_CONNECTION] = connection
    return await connection.serve(request, handler)
