"""Sends one HTTP request to an agent, and turns a failure into an error."""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Self, cast

from pgregent.api.client import request
from pgregent.client.target import Target
from pgregent.core.errors import Refused, Unavailable
from pgregent.ports.time_limits import time_limit

_TIMEOUT_S = 30.0
_LOGIN_HINT = "set ctl.authentication.username and password to the members' restapi.authentication"


class NoAnswer(Unavailable):
    """The request or its response was lost, so the agent may have received it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """The response of the agent of member `name`."""

    name: str
    code: int
    text: str
    refusal: str
    """The code of a refusal in plain text. Older releases send none."""

    @property
    def document(self) -> dict[str, Any]:
        """The body as a JSON object. Raises NoAnswer if it is none."""
        try:
            found: Any = json.loads(self.text)
        except ValueError:
            found = None
        if not isinstance(found, dict):
            raise NoAnswer(f"agent {self.name}", "the response is not a complete JSON object")
        return cast(dict[str, Any], found)

    def expect_success(self, login_hint: str = _LOGIN_HINT) -> Self:
        """Return the reply. Raises Refused with the agent's reason, and Unavailable."""
        if self.code in (200, 202):
            return self
        try:
            error = self.document
        except NoAnswer:
            error = {}  # Patroni's routes refuse in plain text.
        reason = error.get("error") or f"HTTP status {self.code}: {self.text[:200]}"
        if self.code == 503:
            raise Unavailable(f"agent {self.name}", reason)
        if error.get("code") == "internal_error":
            raise Unavailable(f"agent {self.name}", reason, "internal_error")
        if self.code == 401:
            raise Refused(f"{self.name}: {reason}: {login_hint}", "unauthorized")
        raise Refused(f"{self.name}: {reason}", error.get("code") or self.refusal)


def send(
    target: Target,
    name: str,
    verb: str,
    path: str,
    *,
    body: bytes = b"",
    headers: Mapping[str, str] | None = None,
    limit: float = _TIMEOUT_S,
) -> Reply:
    """Return the agent's response within `time_limit(limit)`. Without `headers`, the request has
    the credentials for Patroni's routes. Raises Unavailable."""
    if name not in target.agents:
        raise Unavailable(
            f"agent {name}", "neither the DCS nor another agent knows its address; start it"
        )
    host, port = target.agents[name]

    async def exchange() -> tuple[int, bytes, str]:
        async with asyncio.timeout(time_limit(limit)):
            sent = headers or target.login
            return await request(host, port, verb, path, body=body, headers=sent, tls=target.tls)

    try:
        code, answer, refusal = asyncio.run(exchange())
    except (OSError, TimeoutError, ValueError, asyncio.IncompleteReadError) as error:
        raise NoAnswer(f"agent {name}", f"no answer from {host}:{port}: {error!r}") from None
    return Reply(name=name, code=code, text=answer.decode(errors="replace"), refusal=refusal)


def call_rest(
    target: Target,
    name: str,
    verb: str,
    path: str,
    payload: Mapping[str, object] | None = None,
    *,
    limit: float = _TIMEOUT_S,
) -> Reply:
    """Call one of Patroni's routes. Raises Refused with the agent's reason, and Unavailable."""
    body = b"" if payload is None else json.dumps(payload).encode()
    return send(target, name, verb, path, body=body, limit=limit).expect_success()
