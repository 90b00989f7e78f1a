"""Authenticates a new ZooKeeper connection with SASL DIGEST-MD5.

kazoo's sasl_options is not used: kazoo retries in a tight loop forever if the server has no SASL,
or keeps the connection after a failed login (allowSaslFailedClients).
"""
# pyright: reportMissingTypeStubs=false

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from kazoo.exceptions import AuthFailedError, SessionClosedRequireSaslError
from kazoo.protocol.serialization import SASL
lazy from puresasl.client import SASLClient

AUTH_FAILED = "SASL authentication failed: check the user and password in zookeeper.auth_data"


@dataclass(frozen=True, slots=True, kw_only=True)
class Login:
    """A user of the server's JAAS file."""

    user: str
    password: str = field(repr=False)


class NotAuthenticated(Exception):
    """Authentication failed; the message gives the reason and contains no credentials."""


async def authenticate(login: Login, send: Callable[[Any], Awaitable[Any]]) -> None:
    """Log in, in two round trips; server and client both prove that they know the password.

    `send` sends a request and returns the answer, which may be an exception. Raises
    NotAuthenticated, also when the connection is lost meanwhile.
    """
    digest = _digest_client(login)
    challenge = await _exchange(send, b"")
    if not challenge:
        raise NotAuthenticated(
            "the server does not offer SASL: configure it with a JAAS file and authProvider.1="
            "org.apache.zookeeper.server.auth.SASLAuthenticationProvider, or remove sasl from "
            "zookeeper.auth_data"
        )
    # The server answers a wrong password with an error, or with nothing.
    proof = await _exchange(send, _process_token(digest, challenge))
    if not proof:
        raise NotAuthenticated(AUTH_FAILED)
    _process_token(digest, proof)
    if not digest.complete:
        raise NotAuthenticated(AUTH_FAILED)


def _digest_client(login: Login) -> Any:
    make: Any = SASLClient
    return make(
        # Every ZooKeeper server uses this name in the digest.
        host="zk-sasl-md5",
        service="zookeeper",
        mechanism="DIGEST-MD5",
        username=login.user,
        password=_password_bytes(login.password),
    )


def _password_bytes(password: str) -> bytes:
    """Return the password's bytes for the digest: ISO 8859-1 if possible, else UTF-8 (RFC 2831)."""
    try:
        return password.encode("latin-1")
    except UnicodeEncodeError:
        return password.encode()


def _process_token(digest: Any, token: bytes) -> bytes:
    try:
        return digest.process(token)
    except Exception as error:
        # pure-sasl raises anything from KeyError to SASLError for a token that it cannot read.
        raise NotAuthenticated(
            f"SASL authentication failed: invalid DIGEST-MD5 reply ({type(error).__name__})"
        ) from None


async def _exchange(send: Callable[[Any], Awaitable[Any]], token: bytes) -> bytes | None:
    def request(client: Any) -> Any:
        answer = client.handler.async_result()
        # As kazoo's add_auth_async does; kazoo has no such method for SASL.
        client._call(SASL(token), answer)
        return answer

    match await send(request):
        case AuthFailedError() | SessionClosedRequireSaslError():
            raise NotAuthenticated(AUTH_FAILED)
        case Exception() as error:
            raise NotAuthenticated(f"SASL authentication failed: {type(error).__name__}")
        case answer:
            return answer[0]
