"""Sends one request to an agent, and interprets the response. Commands and agents both use it.

It speaks HTTP/1.0 itself, because importing aiohttp would slow the start of every command.
"""

import asyncio
import ssl
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, Self

from pgregent.common.adapters import dns
from pgregent.common.messages.json_format import Malformed, read_answer
from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import ENCRYPTED_HEADER, HEADER, is_signed, sign_request
from pgregent.common.ports.keyring import Key, accepted
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.json_objects import parse_object
from pgregent.core.errors import Refused, Unavailable
lazy from pgregent.member.api.encryption import AnswerCipher

CODE_HEADER = "Pgregent-Code"
_BYTES_MAX = 32 << 20
"""Twice the largest response, which is a part of a WAL segment."""
_KEY_HINT = (
    "its agent has another key; use a file with the members' pgregent.key, or if they have none, "
    "with their superuser's and replication passwords"
)
_LOGIN_HINT = "set ctl.authentication.username and password to the members' restapi.authentication"
_ACCESS_HINT = "see restapi.allowlist and restapi.verify_client"
_accepted_at: dict[tuple[str, int], bytes] = {}
"""The key that each agent has last accepted. An agent takes up to a second to refuse one."""


class NoAnswer(Unavailable):
    """The request or its response was lost, so the agent may have received it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """The response of the agent `name`."""

    name: str
    status: int
    headers: Mapping[str, str]
    """Their names are in lower case."""
    body: bytes
    key: Key = field(default=b"", repr=False)
    """The keys of the request's sender, if it was signed."""

    def header(self, name: str) -> str:
        return self.headers.get(name.lower(), "")

    @property
    def text(self) -> str:
        return self.body.decode(errors="replace")

    @property
    def document(self) -> dict[str, Any]:
        """The body as a JSON object. Raises NoAnswer if it is none."""
        if (found := parse_object(self.body)) is not None:
            return found
        raise NoAnswer(f"agent {self.name}", "the response is not a complete JSON object")

    @property
    def code(self) -> str:
        """The code of a failure; empty if it has none."""
        return self._error_field("code") or self.header(CODE_HEADER)

    @property
    def reason(self) -> str:
        """Why the request has failed, and what to do if access was denied."""
        why = self._error_field("error") or f"HTTP status {self.status}: {self.text[:200]}"
        hint = {401: _KEY_HINT if self.key else _LOGIN_HINT, 403: _ACCESS_HINT}.get(self.status)
        return f"{why}: {hint}" if hint else why

    def _error_field(self, name: str) -> str:
        with suppress(NoAnswer):  # Patroni's routes refuse in plain text.
            return str(self.document.get(name) or "")
        return ""

    def expect_success(self) -> Self:
        """Return the reply. Raises Refused with the agent's reason, and Unavailable."""
        if self.status in (200, 202):
            return self
        if self.status == 503 or self.code == "internal_error":
            raise Unavailable(f"agent {self.name}", self.reason, self.code)
        code = "unauthorized" if self.status == 401 else self.code
        raise Refused(f"{self.name}: {self.reason}", code)

    def has_signed_data(self, context: str) -> bool:
        """True for a success whose signature covers `context` and the body."""
        return self.status == 200 and is_signed(self.key, context, self.body, self.header(HEADER))

    def __str__(self) -> str:
        return f"{self.status}: {self.body[:500].decode(errors='replace')}"


def parse_answer[A](name: str, request: Request[A], document: Mapping[str, Any]) -> A:
    """Return the answer to `request` in the JSON from the agent `name`. Raises Unavailable."""
    try:
        return read_answer(request.answer_type(), document)
    except Malformed as error:
        raise Unavailable(f"agent {name}", f"invalid answer to {request.path}: {error}") from None


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The REST port of the agent `name`. Its methods raise NoAnswer unless a response arrives
    within `time_limit(limit)` seconds, in addition to the first look-up of the host's name."""

    name: str
    address: tuple[str, int]
    tls: ssl.SSLContext | None

    async def post(self, key: Key, request: Request[object], limit: float) -> Reply:
        """Sign and send a request. While the key is being changed, the other agent may not have the
        newest one yet, so try each accepted key in turn."""
        keys = sorted(accepted(key), key=lambda one: one != _accepted_at.get(self.address))
        while True:
            one = keys.pop(0)
            body, headers = sign_request(one, request)
            reply = await self.send("POST", request.path, limit, body=body, headers=headers)
            if reply.status != 401:
                _accepted_at[self.address] = one
                if request.is_private:
                    reply = self._decrypt(reply, one, request.path, request=body)
                return replace(reply, key=key)
            if not keys:
                return replace(reply, key=key)

    def _decrypt(self, reply: Reply, key: bytes, path: str, *, request: bytes) -> Reply:
        """Only a failure may be plain text: an agent can refuse before it knows the key."""
        if not reply.header(ENCRYPTED_HEADER):
            if reply.status >= 400:
                return reply
            why = "its response is not encrypted: it was replaced on the way, or the agent is older"
            raise NoAnswer(f"agent {self.name}", f"{why} than release 0.7 and needs an upgrade")
        cipher = AnswerCipher(key=key, path=path, request=request, status=reply.status)
        if (body := cipher.decrypt(reply.body)) is None:
            raise NoAnswer(f"agent {self.name}", "its encrypted response was changed on the way")
        return replace(reply, body=body)

    async def send(
        self,
        verb: str,
        path: str,
        limit: float,
        *,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> Reply:
        """Send a request as it is, and return the response, whatever its status."""
        host, port = self.address
        where = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        fields = {"Host": where, **(headers or {}), "Content-Length": len(body)}
        lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        await dns.resolve_first([host])
        try:
            async with asyncio.timeout(time_limit(limit)):
                reader, writer = await dns.open_connection(host, port, self.tls)
                try:
                    writer.write(f"{verb} {path} HTTP/1.0\r\n{lines}\r\n".encode() + body)
                    return await self._read_reply(reader)
                finally:
                    writer.close()
        except TimeoutError:
            why = f" within {time_limit(limit):g} s"
        except asyncio.IncompleteReadError:
            why = ": it closed the connection; if this lasts, check the settings for TLS"
        except (OSError, ValueError) as error:
            why = f": {str(error) or type(error).__name__}"
        raise NoAnswer(f"agent {self.name}", f"no answer from {where}{why}")

    async def _read_reply(self, reader: asyncio.StreamReader) -> Reply:
        """Read a response to its end. Raises OSError, ValueError, IncompleteReadError."""
        try:
            first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
            status = int(first.split()[1])
        except asyncio.LimitOverrunError, IndexError, ValueError:
            raise ValueError("the response is not HTTP") from None
        pairs = (line.partition(":") for line in lines if line)
        headers = {name.lower(): value.strip() for name, _, value in pairs}
        body = bytearray()
        while chunk := await reader.read(1 << 20):
            body += chunk
            if len(body) > _BYTES_MAX:
                raise ValueError("the response is too long")
        if len(body) < int(headers.get("content-length", 0)):
            raise ValueError("the response was cut short")
        return Reply(name=self.name, status=status, headers=headers, body=bytes(body))
