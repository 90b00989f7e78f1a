"""The request with which the primary's agent learns whether a member has a role's new password."""

import hashlib
import hmac
import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from aiohttp import web

from pgregent.common.client.client import Client
from pgregent.common.client.replies import UNAUTHORIZED, Declined, NoAnswer, NotAdmitted
from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import HAS_PASSWORD
from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route

_ITERATIONS = 4096
"""As in SCRAM: the request tells an eavesdropper no more than a login does."""


@dataclass(frozen=True, kw_only=True)
class ComparePassword(Request[None]):
    """The HTTP status is the whole answer."""

    path = HAS_PASSWORD

    user: str
    salt: str
    proof: str


def routes(key: Key, configured: Callable[[], Mapping[str, str]]) -> list[web.RouteDef]:
    """Return the route that compares a role's password with the one that `configured` returns. Its
    status is 204 if the request proves the same one, and 409 if not."""

    async def compare(request: ComparePassword) -> web.Response:
        expected = _proof(configured().get(request.user, ""), request.salt)
        is_same = hmac.compare_digest(expected.encode(), request.proof.encode(errors="replace"))
        return web.Response(status=204 if is_same else 409)

    return [signed_route(key, Served(ComparePassword, compare))]


async def find_obstacle(node: Node, client: Client, user: str, password: str) -> str:
    """Return why this member may not give the role this password yet; empty if it may."""
    state = node.state
    salt = secrets.token_hex(16)
    if not node.serving or state.register is None or state.register.pending_upgrade is not None:
        return "the primary does not accept writes, or is being upgraded"
    request = ComparePassword(user=user, salt=salt, proof=_proof(password, salt))
    names = {*state.peers, *(member.name for member in state.register.named)} - {state.me.name}
    urls = {record.incarnation.name: record.api_url for record in node.peer_records}
    results = await client.ask_all(urls, request)
    lacking = sorted(names - results.answers.keys())
    return "; ".join(_explain(name, results.failures.get(name)) for name in lacking)


def _explain(name: str, error: Refused | Unavailable | None) -> str:
    """Say why a member has not confirmed the password. It has no `error` if it was not asked."""
    if error is None or isinstance(error, NoAnswer):
        return f"{name} does not answer (start it; if it is lost, `pgregent remove` it)"
    has_compared = isinstance(error, Declined) and not isinstance(error, NotAdmitted)
    if has_compared or error.code == UNAUTHORIZED:
        return f"{name} has not reloaded a file with the new one"
    return f"{name} cannot tell whether it has the new one (see its log, or alter the role)"


def _proof(password: str, salt: str) -> str:
    salted = salt.encode(errors="replace")
    return hashlib.pbkdf2_hmac("sha256", password.encode(), salted, _ITERATIONS).hex()
