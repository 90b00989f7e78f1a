"""A connection to one etcd member through its v3 JSON gateway, used until its first failure.

All requests are POST, which aiohttp never retries: a request reaches this member or none.
"""

import asyncio
import base64
import json
import os
import ssl
import time
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, cast

import aiohttp

from pgregent.adapters import dns, http
from pgregent.adapters.dcs.address import host_of
from pgregent.adapters.dcs.etcd.options import Login
from pgregent.adapters.dcs.network import (
    CALL_TIMEOUT_S,
    CLOSE_TIMEOUT_S,
    CONNECT_TIMEOUT_S,
    IO_TIMEOUT_S,
    RETRY_S,
    OutcomeUnknown,
)
from pgregent.core.errors import Unavailable

# Checking a password takes the server a tenth of a second.
LOGIN_RETRY_S = 2.0
KEEPALIVE_S = 60.0
MESSAGE_BYTES_MAX = 64 << 20
LINE_CHARS_MAX = 200
ALARMS = "maintenance/alarm"
"""The only request whose response has no header in etcd 3.4."""

Message = Mapping[str, Any]
"""An etcd message in proto3 JSON: int64 is a string; false, zero and empty fields are omitted."""

# gRPC codes of the errors that etcd raises before it writes anything.
_INVALID, _NOT_FOUND, _DENIED, _PRECONDITION, _UNAUTHENTICATED = 3, 5, 7, 9, 16
_NO_EFFECT = frozenset({_INVALID, _NOT_FOUND, _DENIED, _PRECONDITION, _UNAUTHENTICATED})
# Not in _NO_EFFECT: etcd returns this code for the write that fills its quota, but stores it.
_EXHAUSTED = 8
_INVALID_TOKEN = (
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    "etcdserver: user name is empty",
)
_AUTH_DISABLED = "etcdserver: authentication is not enabled"
_NO_PERMISSION = "etcdserver: permission denied"
_WRONG_PASSWORD = "etcdserver: authentication failed"


class Rejected(Unavailable):
    """etcd rejected a request without effect. `etcd_error` is its text, `advice` is for users."""

    def __init__(self, url: str, etcd_error: str, advice: str) -> None:
        super().__init__("dcs", f"etcd {url}: {advice}")
        self.etcd_error = etcd_error
        self.advice = advice


class Link:
    """A connection to one member, with the user's token. Implements network.Link."""

    def __init__(self, url: str, *, tls: ssl.SSLContext | None, login: Login | None) -> None:
        self.url = url
        self.name = f"etcd {url}"
        self.ended = asyncio.Event()
        self.retry_s = RETRY_S
        self._reason = ""
        self._login = login
        self._token = ""
        self._authenticating = asyncio.Lock()
        self._closing: asyncio.Task[None] | None = None
        self._session = aiohttp.ClientSession(
            connector=http.connector(tls, keepalive_timeout=KEEPALIVE_S),
            cookie_jar=aiohttp.DummyCookieJar(),
        )

    @property
    def why(self) -> str:
        return f"{self.name}: {self._reason or 'no answer'}"

    async def connect(self) -> None:
        """Authenticate, and check that the member is part of a majority.

        Raises Unavailable, within CONNECT_TIMEOUT_S once the member's address is known.
        """
        try:
            # After this timeout the lookup continues, while other members are tried.
            await dns.addresses(host_of(self.url), first_s=IO_TIMEOUT_S)
        except OSError as error:
            self.end(error.strerror or str(error))
        deadline = time.monotonic() + CONNECT_TIMEOUT_S
        try:
            if self._login is not None:
                await self._authenticate("", deadline)
            await self.request("kv/range", {"key": to_base64("/"), "keys_only": True}, deadline)
        except Rejected as rejected:
            if rejected.etcd_error.startswith((*_INVALID_TOKEN, _WRONG_PASSWORD)):
                self.retry_s = LOGIN_RETRY_S
            if not rejected.etcd_error.startswith(_NO_PERMISSION):
                self.end(rejected.advice)
        except OutcomeUnknown:
            pass
        if self.ended.is_set():
            raise Unavailable("dcs", self.why)

    async def request(
        self, path: str, message: Message, deadline: float, *, once: bool = False
    ) -> Message:
        """Return the member's linearizable response; `deadline` is in time.monotonic() seconds.

        An expired token is renewed and, unless `once`, the request is sent again. Raises
        Unavailable (or its subclass Rejected) if the request has no effect, and OutcomeUnknown if
        it may have one. A missing or unreadable response ends the link.
        """
        token = self._token
        try:
            return await self._post(path, message, deadline)
        except Rejected as rejected:
            if self._login is None or not rejected.etcd_error.startswith(_INVALID_TOKEN):
                raise
            try:
                await self._authenticate(token, deadline)
            except OutcomeUnknown as error:
                raise Unavailable("dcs", f"could not renew the auth token: {error}") from None
            if once:
                raise
        return await self._post(path, message, deadline)

    @asynccontextmanager
    async def stream(self, path: str, body: bytes) -> AsyncGenerator[AsyncIterator[Message]]:
        """Send a request whose response is a stream of messages. Raises OutcomeUnknown."""
        timeout = aiohttp.ClientTimeout(total=None, connect=IO_TIMEOUT_S)
        try:
            async with self._http_post(path, body, timeout) as response:
                yield _messages(response)
        except (aiohttp.ClientError, OSError, RuntimeError, ValueError) as error:
            raise OutcomeUnknown(_error_text(error)) from None

    def end(self, why: str) -> None:
        if not self.ended.is_set():
            self._reason = why
            self.ended.set()
            self._closing = asyncio.create_task(self._session.close())

    async def close(self) -> None:
        """End the link, within CLOSE_TIMEOUT_S."""
        self.end("closed")
        if self._closing is not None:
            await asyncio.wait([self._closing], timeout=CLOSE_TIMEOUT_S)

    # --- one request ---------------------------------------------------------------------------

    @asynccontextmanager
    async def _http_post(
        self, path: str, body: bytes, timeout: aiohttp.ClientTimeout
    ) -> AsyncGenerator[aiohttp.ClientResponse]:
        try:
            async with self._session.post(
                f"{self.url}/v3/{path}",
                data=body,
                headers={"Authorization": self._token} if self._token else {},
                allow_redirects=False,
                timeout=timeout,
            ) as response:
                yield response
        except asyncio.CancelledError:
            # `end` closes the session while requests are pending, and aiohttp cancels them.
            if (task := asyncio.current_task()) is None or task.cancelling():
                raise
            raise aiohttp.ClientConnectionError("the connection was closed") from None

    async def _post(self, path: str, message: Message, deadline: float) -> Message:
        if self.ended.is_set():
            raise Unavailable("dcs", self.why)
        left = max(0.01, deadline - time.monotonic())
        timeout = aiohttp.ClientTimeout(total=left, connect=min(left, IO_TIMEOUT_S))
        try:
            async with self._http_post(path, json.dumps(message).encode(), timeout) as response:
                status, body = response.status, await response.read()
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
            # Without a connection the request cannot have been sent.
            self.end(_error_text(error))
            raise Unavailable("dcs", self.why) from None
        except TimeoutError:
            self.end(f"no answer within {CALL_TIMEOUT_S:g} s")
            raise OutcomeUnknown(self.why) from None
        except (aiohttp.ClientError, OSError, RuntimeError) as error:
            self.end(_error_text(error))
            raise OutcomeUnknown(self.why) from None
        return self._parse_response(status, body, needs_header=path != ALARMS)

    def _parse_response(self, status: int, body: bytes, *, needs_header: bool) -> Message:
        """Parse a response. Raises Rejected or OutcomeUnknown."""
        try:
            answer: Any = json.loads(body)
        except ValueError:
            answer = None
        message: Message = cast(Message, answer) if isinstance(answer, dict) else {}
        # A streamed response nests its first message, or an error, one level down.
        for part in ("result", "error"):
            if isinstance(message.get(part), dict):
                message = message[part]
        if status == 200 and ("header" in message if needs_header else isinstance(answer, dict)):
            return message
        etcd_error = str(message.get("message") or message.get("error") or "")
        # Before etcd 3.6 the error of a stream has its code under "grpc_code".
        code = message.get("code", message.get("grpc_code"))
        if status == 404 and not message:
            text = (
                "no JSON gateway under /v3: expected etcd 3.4 or newer, and in its configuration "
                "file, if it has one, enable-grpc-gateway: true"
            )
            raise Rejected(self.url, "", text)
        if code in _NO_EFFECT:
            raise Rejected(self.url, etcd_error, self._advice(etcd_error))
        if code == _EXHAUSTED:
            raise OutcomeUnknown(f"{self.name}: {etcd_error}")
        self.end(etcd_error or f"not an etcd response (HTTP status {status}{_first_line(body)})")
        raise OutcomeUnknown(self.why)

    def _advice(self, etcd_error: str) -> str:
        if etcd_error.startswith(_WRONG_PASSWORD):
            return "authentication failed: check etcd3.username and etcd3.password"
        if etcd_error.startswith(_INVALID_TOKEN) and self._login is None:
            return "authentication is required: set etcd3.username and etcd3.password"
        if etcd_error.startswith(_INVALID_TOKEN):
            return "the auth token had expired"
        if etcd_error.startswith(_NO_PERMISSION) and self._login is not None:
            return f"permission denied: {self._login.username} needs readwrite on the namespace"
        return etcd_error

    async def _authenticate(self, rejected_token: str, deadline: float) -> None:
        """Get a new token to replace `rejected_token`. Raises the same errors as `request`."""
        assert self._login is not None
        async with self._authenticating:
            if self._token != rejected_token:
                return
            self._token = ""
            user = {"name": self._login.username, "password": self._login.password}
            try:
                answer = await self._post("auth/authenticate", user, deadline)
            except Rejected as rejected:
                # Like Patroni, continue without a token: authentication may be enabled later.
                if rejected.etcd_error.startswith(_AUTH_DISABLED):
                    return
                raise
            self._token = str(answer.get("token", ""))


def _first_line(body: bytes) -> str:
    """Return the first line of a plain-text error (about a certificate, say) as a suffix."""
    line = body.decode(errors="replace").strip().partition("\n")[0]
    return f": {line[:LINE_CHARS_MAX]}" if line.isprintable() and line[:1].isalpha() else ""


async def _messages(response: aiohttp.ClientResponse) -> AsyncIterator[Message]:
    """Yield the gateway's messages, one JSON object per line. Raises ValueError."""
    buffer = bytearray()
    async for chunk in response.content.iter_any():
        buffer += chunk
        *lines, rest = buffer.split(b"\n")
        buffer = bytearray(rest)
        for line in lines:
            if line.strip():
                yield cast(Message, json.loads(line))
        if len(buffer) > MESSAGE_BYTES_MAX:
            raise ValueError("a message is larger than 64 MB")


def _error_text(error: Exception) -> str:
    match error:
        case aiohttp.ClientConnectorCertificateError():
            return f"could not verify the server certificate: {error.certificate_error}"
        case aiohttp.ClientConnectorError():
            # asyncio's own messages would repeat the address.
            number, text = error.os_error.errno, error.os_error.strerror
            return os.strerror(number) if number and number > 0 else text or str(error.os_error)
        case aiohttp.ConnectionTimeoutError():
            return f"no connection within {IO_TIMEOUT_S:g} s"
        case aiohttp.ServerDisconnectedError():
            return "the server closed the connection"
        case _:
            return str(error) or type(error).__name__


def to_base64(text: str | bytes) -> str:
    """Return the text or bytes in base64, as the gateway expects them."""
    data = text if isinstance(text, bytes) else text.encode()
    return base64.b64encode(data).decode()


def from_base64(text: Any) -> bytes:
    """Decode the gateway's base64; an omitted field is empty."""
    return base64.b64decode(text or "")
