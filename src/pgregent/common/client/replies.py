"""Turns an agent's HTTP response into an answer or an error."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from types import NoneType
from typing import Any, Self, cast

from pgregent.common.messages.json_format import Malformed, read_answer
from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import HEADER, is_signed
from pgregent.common.ports.keyring import Key
from pgregent.common.utilities.json_objects import parse_object
from pgregent.core.errors import Refused, Unavailable

CODE_HEADER = "Pgregent-Code"
_KEY_HINT = (
    "its agent has another key; use a file with the members' pgregent.key, or if they have none, "
    "with their superuser's and replication passwords"
)
_LOGIN_HINT = "set ctl.authentication.username and password to the members' restapi.authentication"
_ACCESS_HINT = "see restapi.allowlist and restapi.verify_client"
UNAUTHORIZED = "unauthorized"
"""The code with which an agent refuses the sender's key or login."""


class NoAnswer(Unavailable):
    """The request or its response was lost, so the agent may have received it."""


class Declined(Refused):
    """The agent `name` has refused the request for this `reason`."""

    def __init__(self, name: str, reason: str, code: str) -> None:
        super().__init__(f"{name}: {reason}", code)
        self.reason = reason


class NotAdmitted(Declined):
    """The agent has not judged the request: the sender lacks access, or the agent's release does
    not know the request."""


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
    def is_pending(self) -> bool:
        """Whether the agent's work goes on after this response."""
        return self.status == 202

    @property
    def is_denied(self) -> bool:
        """Whether the agent rejects the sender's key, login or address."""
        return self.status in (401, 403)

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
        if self.status in (200, 202, 204):
            return self
        if self.status == 503 or self.code == "internal_error":
            raise Unavailable(f"agent {self.name}", self.reason, self.code)
        kind = Declined if self.status in (409, 412, 422) else NotAdmitted
        raise kind(self.name, self.reason, UNAUTHORIZED if self.status == 401 else self.code)

    def answer_to[A](self, request: Request[A]) -> A:
        """Return the answer in a successful reply. Raises like `expect_success`."""
        self.expect_success()
        kind = request.answer_type()
        if kind is NoneType:
            return cast(A, None)
        try:
            return read_answer(kind, self.document)
        except Malformed as error:
            why = f"invalid answer to {request.path}: {error}"
            raise Unavailable(f"agent {self.name}", why) from None

    def signed_data(self, context: str, what: str) -> bytes:
        """Return the body of a success whose signature covers it and `context`. Raises Unavailable,
        which names `what` was asked for."""
        if self.status == 200 and is_signed(self.key, context, self.body, self.header(HEADER)):
            return self.body
        # The body of a success may have users' data.
        why = "the response has a wrong signature" if self.status == 200 else self
        raise Unavailable("peer", f"could not fetch {what}: {why}")

    def __str__(self) -> str:
        return f"{self.status}: {self.body[:500].decode(errors='replace')}"
