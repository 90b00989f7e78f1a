"""A connection to one server of a DCS that speaks HTTP, used until its first failure.

A request is sent at most once, and an error tells whether it may have been sent.
"""

import asyncio
import json
import os
import ssl
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import aiohttp

from pgregent.common.adapters import dns, http
from pgregent.common.adapters.dcs.network import (
    CLOSE_TIMEOUT_S,
    RETRY_S,
    CallLimit,
    OutcomeUnknown,
    connect_timeout,
    host_of,
    io_timeout,
)
from pgregent.core.errors import Unavailable

KEEPALIVE_S = 60.0
DENIED_RETRY_S = 2.0
"""The pause after a server has refused the credentials. Checking them can be expensive."""
MESSAGE_BYTES_MAX = 64 << 20
LINE_CHARS_MAX = 200


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """`path` begins with a slash, and may have a query."""

    method: str
    path: str
    body: bytes | None = field(default=None, repr=False)
    headers: Mapping[str, str] = field(default=frozendict(), repr=False)


@dataclass(frozen=True, slots=True)
class Response:
    status: int
    headers: Mapping[str, str]
    body: bytes = field(repr=False)

    def json(self) -> Any:
        """Return the parsed body; None if it is not JSON."""
        try:
            return json.loads(self.body)
        except ValueError:
            return None

    @property
    def summary(self) -> str:
        """The status, and the first line of a plain-text error (about a certificate, say)."""
        line = self.body.decode(errors="replace").strip().partition("\n")[0]
        is_text = line.isprintable() and line[:1].isalpha()
        return f"HTTP status {self.status}" + (f": {line[:LINE_CHARS_MAX]}" if is_text else "")


class HttpLink(ABC):
    """Implements network.Link."""

    def __init__(self, *, product: str, url: str, tls: ssl.SSLContext | None) -> None:
        self.url = url
        self.name = f"{product} {url}"
        self.ended = asyncio.Event()
        self.retry_s = RETRY_S
        self.limit = CallLimit()
        self.reason = ""
        """Why the link has ended."""
        self._closing: asyncio.Task[None] | None = None
        self._session = aiohttp.ClientSession(
            connector=http.connector(tls, keepalive_timeout=KEEPALIVE_S),
            cookie_jar=aiohttp.DummyCookieJar(),
            middlewares=(_send_once,),
        )

    @property
    def why(self) -> str:
        return f"{self.name}: {self.reason or 'no answer'}"

    def end(self, why: str) -> None:
        if not self.ended.is_set():
            self.reason = why
            self.ended.set()
            self._closing = asyncio.create_task(self._session.close())

    async def close(self) -> None:
        """End the link, within CLOSE_TIMEOUT_S."""
        self.end("closed")
        if self._closing is not None:
            await asyncio.wait([self._closing], timeout=CLOSE_TIMEOUT_S)

    async def connect(self) -> None:
        """Look up the server's address, and check the server. Raises Unavailable."""
        try:
            # After this timeout the lookup continues, while other servers are tried.
            await dns.addresses(host_of(self.url), first_s=io_timeout())
        except OSError as error:
            self.end(error.strerror or str(error))
        await self._check(time.monotonic() + connect_timeout())
        if self.ended.is_set():
            raise Unavailable("dcs", self.why)

    @abstractmethod
    async def _check(self, deadline: float) -> None:
        """End the link unless the server can be used. May also raise Unavailable then."""

    async def _exchange(self, request: Request, deadline: float) -> Response:
        """Return the response; `deadline` is in time.monotonic() seconds. Without one, end the
        link, and raise Unavailable if the request was not sent, or else OutcomeUnknown."""
        if self.ended.is_set():
            raise Unavailable("dcs", self.why)
        asked_at = time.monotonic()
        left = max(0.01, deadline - asked_at)
        timeout = aiohttp.ClientTimeout(total=left, connect=min(left, io_timeout()))
        try:
            async with self._send(request, timeout) as response:
                self.limit.note_response(asked_at)
                return Response(response.status, response.headers, await response.read())
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
            # Without a connection the request cannot have been sent.
            self.end(_error_text(error))
            raise Unavailable("dcs", self.why) from None
        except TimeoutError:
            self.end(f"no answer within {self.limit.seconds:.2g} s")
            raise OutcomeUnknown(self.why) from None
        except (aiohttp.ClientError, OSError, RuntimeError) as error:
            self.end(_error_text(error))
            raise OutcomeUnknown(self.why) from None

    @asynccontextmanager
    async def _stream(self, request: Request) -> AsyncGenerator[AsyncIterator[Any]]:
        """Send a request whose response is one JSON message per line. Raises OutcomeUnknown."""
        timeout = aiohttp.ClientTimeout(total=None, connect=io_timeout())
        try:
            async with self._send(request, timeout) as response:
                yield _messages(response)
        except (aiohttp.ClientError, OSError, RuntimeError, ValueError) as error:
            raise OutcomeUnknown(_error_text(error)) from None

    @asynccontextmanager
    async def _send(
        self, request: Request, timeout: aiohttp.ClientTimeout
    ) -> AsyncGenerator[aiohttp.ClientResponse]:
        try:
            async with self._session.request(
                request.method,
                f"{self.url}{request.path}",
                data=request.body,
                headers=request.headers,
                allow_redirects=False,
                timeout=timeout,
            ) as response:
                yield response
        except asyncio.CancelledError:
            # `end` closes the session while requests are pending, and aiohttp cancels them.
            if (task := asyncio.current_task()) is None or task.cancelling():
                raise
            raise aiohttp.ClientConnectionError("the connection was closed") from None


async def _send_once(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Replace the errors after which aiohttp would send a PUT again. A repeated CAS would conflict
    with itself, or fail to connect, and so be reported as not stored."""
    try:
        return await send(request)
    except aiohttp.ClientConnectorError:
        raise
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise aiohttp.ClientConnectionError(_error_text(error)) from None


async def _messages(response: aiohttp.ClientResponse) -> AsyncIterator[Any]:
    """Yield the messages, one JSON value per line. Raises ValueError."""
    buffer = bytearray()
    async for chunk in response.content.iter_any():
        buffer += chunk
        *lines, rest = buffer.split(b"\n")
        buffer = bytearray(rest)
        for line in lines:
            if line.strip():
                yield json.loads(line)
        if len(buffer) > MESSAGE_BYTES_MAX:
            raise ValueError("a message is larger than 64 MB")


def _error_text(error: Exception) -> str:
    match error:
        case aiohttp.ClientConnectorCertificateError():
            return f"could not verify the server certificate: {error.certificate_error}"
        case aiohttp.ClientConnectorError():
            # asyncio's own messages would repeat the address.
            number = error.os_error.errno
            text = error.os_error.strerror
            return os.strerror(number) if number and number > 0 else text or str(error.os_error)
        case aiohttp.ConnectionTimeoutError():
            return f"no connection within {io_timeout():g} s"
        case aiohttp.ServerDisconnectedError():
            return "the server closed the connection"
        case _:
            return str(error) or type(error).__name__
