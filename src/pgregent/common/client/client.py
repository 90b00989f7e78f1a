"""Sends requests to agents, and returns their answers.

A request can fail in three ways. `Refused` means that the agent has done nothing, and says why.
`NoAnswer` means that the outcome is unknown. Any other `Unavailable` means that the request was not
sent, or that the agent could not do the work.
"""

import asyncio
import ssl
from collections.abc import Awaitable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from pgregent.common.adapters import dns
from pgregent.common.client.replies import NoAnswer, Reply
from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import ENCRYPTED_HEADER, sign_request
from pgregent.common.ports.keyring import Key, accepted
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.api_urls import api_address
from pgregent.core.errors import Refused, Unavailable
lazy from pgregent.common.adapters.http import SYSTEM_CAS
lazy from pgregent.common.client.encryption import AnswerCipher

ANSWER_S = 5.0
"""Seconds to wait for an agent to accept a request that only starts an operation."""
TIMEOUT_S = 1.0
"""Seconds to wait for a document that an agent serves from memory."""
PEER = "of another member"
"""The name in messages for an agent of which only the URL is known."""
_BYTES_MAX = 32 << 20
"""Twice the largest response, which is a part of a WAL segment."""

Address = tuple[str, int] | str
"""An agent's host and port, or the URL in its heartbeats, which also says whether it uses TLS."""

_accepted_at: dict[Address, bytes] = {}
"""The key that each agent has last accepted. An agent takes up to a second to refuse one."""


@dataclass(frozen=True, slots=True)
class Results[A]:
    """The answers of several agents by their names, and why each of the others gave none."""

    answers: dict[str, A]
    failures: dict[str, Refused | Unavailable]


async def collect[A](asking: Mapping[str, Awaitable[A]]) -> Results[A]:
    """Await a request to each agent at the same time. The results keep the order of the names."""

    async def attempt(request: Awaitable[A]) -> A | Refused | Unavailable:
        try:
            return await request
        except (Refused, Unavailable) as error:
            return error

    results = Results[A]({}, {})
    outcomes = await asyncio.gather(*map(attempt, asking.values()))
    for name, outcome in zip(asking, outcomes, strict=True):
        if isinstance(outcome, Refused | Unavailable):
            results.failures[name] = outcome
        else:
            results.answers[name] = outcome
    return results


@dataclass(frozen=True, slots=True)
class Client:
    """Signs requests with `key`, and uses `tls` for agents that have TLS. Each method takes the
    agent's name for messages, and its address. It waits for `time_limit(limit)` seconds."""

    key: Key = field(default=b"", repr=False)
    tls: ssl.SSLContext | None = None
    waits_for_names: bool = True
    """Whether the first look-up of a host's name may take additional time."""

    async def ask[A](
        self, name: str, at: Address, request: Request[A], limit: float = ANSWER_S
    ) -> A:
        """Send a signed request, and return its answer. Raises Refused, Unavailable."""
        return (await self.post(name, at, request, limit)).answer_to(request)

    async def ask_all[A](
        self, agents: Mapping[str, Address], request: Request[A], limit: float = ANSWER_S
    ) -> Results[A]:
        """Send a signed request to all these agents at the same time."""
        return await collect({n: self.ask(n, at, request, limit) for n, at in agents.items()})

    async def get(self, name: str, at: Address, path: str, limit: float) -> dict[str, Any]:
        """Return a public JSON document. Raises Refused, Unavailable."""
        return (await self.send(name, at, "GET", path, limit)).expect_success().document

    async def get_all(
        self, agents: Mapping[str, Address], path: str, limit: float
    ) -> Results[dict[str, Any]]:
        """Fetch a public JSON document from all these agents at the same time."""
        return await collect({n: self.get(n, at, path, limit) for n, at in agents.items()})

    async def post(
        self, name: str, at: Address, request: Request[object], limit: float = ANSWER_S
    ) -> Reply:
        """Send a signed request, and return the response, whatever its status. This is for answers
        that `ask` cannot read, such as WAL. Raises Unavailable."""
        # While the key is being changed, the other agent may not have the newest one yet.
        keys = sorted(accepted(self.key), key=lambda one: one != _accepted_at.get(at))
        while True:
            one = keys.pop(0)
            body, headers = sign_request(one, request)
            reply = await self.send(
                name, at, "POST", request.path, limit, body=body, headers=headers
            )
            if reply.status != 401:
                _accepted_at[at] = one
                if request.is_private:
                    reply = _decrypt(reply, one, request.path, request=body)
                return replace(reply, key=self.key)
            if not keys:
                return replace(reply, key=self.key)

    async def send(
        self,
        name: str,
        at: Address,
        verb: str,
        path: str,
        limit: float,
        *,
        body: bytes = b"",
        headers: Mapping[str, str] = frozendict(),
    ) -> Reply:
        """Send an HTTP request as it is, and return the response, whatever its status. Raises
        Unavailable."""
        host, port, tls = self._destination(name, at)
        where = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        fields = {"Host": where, **headers, "Content-Length": len(body)}
        lines = "".join(f"{header}: {value}\r\n" for header, value in fields.items())
        if self.waits_for_names:
            await dns.resolve_first([host])
        try:
            async with asyncio.timeout(time_limit(limit)):
                reader, writer = await dns.open_connection(host, port, tls)
                try:
                    writer.write(f"{verb} {path} HTTP/1.0\r\n{lines}\r\n".encode() + body)
                    return await _read_reply(name, reader)
                finally:
                    writer.close()
        except TimeoutError:
            why = f" within {time_limit(limit):g} s"
        except asyncio.IncompleteReadError:
            why = ": it closed the connection; if this lasts, check the settings for TLS"
        except (OSError, ValueError) as error:
            why = f": {str(error) or type(error).__name__}"
        raise NoAnswer(f"agent {name}", f"no answer from {where}{why}")

    def _destination(self, name: str, at: Address) -> tuple[str, int, ssl.SSLContext | None]:
        if not isinstance(at, str):
            return *at, self.tls
        if (address := api_address(at)) is None:
            raise Unavailable(f"agent {name}", f"{at!r} is not the address of an agent")
        return *address, (self.tls or SYSTEM_CAS) if at.startswith("https:") else None


def _decrypt(reply: Reply, key: bytes, path: str, *, request: bytes) -> Reply:
    """Return the reply to a private request with its body decrypted. Raises NoAnswer."""
    if not reply.header(ENCRYPTED_HEADER):
        if reply.status >= 400:  # An agent can refuse before it knows the key.
            return reply
        why = "its response is not encrypted: it was replaced on the way, or the agent is older"
        raise NoAnswer(f"agent {reply.name}", f"{why} than release 0.7 and needs an upgrade")
    cipher = AnswerCipher(key=key, path=path, request=request, status=reply.status)
    if (body := cipher.decrypt(reply.body)) is None:
        raise NoAnswer(f"agent {reply.name}", "its encrypted response was changed on the way")
    return replace(reply, body=body)


async def _read_reply(name: str, reader: asyncio.StreamReader) -> Reply:
    """Read a response to its end. Raises OSError, ValueError, IncompleteReadError."""
    try:
        first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
        status = int(first.split()[1])
    except asyncio.LimitOverrunError, IndexError, ValueError:
        raise ValueError("the response is not HTTP") from None
    pairs = (line.partition(":") for line in lines if line)
    headers = {header.lower(): value.strip() for header, _, value in pairs}
    body = bytearray()
    while chunk := await reader.read(1 << 20):
        body += chunk
        if len(body) > _BYTES_MAX:
            raise ValueError("the response is too long")
    if len(body) < int(headers.get("content-length", 0)):
        raise ValueError("the response was cut short")
    return Reply(name=name, status=status, headers=headers, body=bytes(body))
