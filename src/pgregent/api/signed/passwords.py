"""The request with which the primary's agent learns whether a member has a role's new password."""

import asyncio
import hashlib
import hmac
import secrets
from collections.abc import Callable, Mapping

from aiohttp import web

from pgregent.api.body import Body
from pgregent.api.forward import SignedClient
from pgregent.api.node import Node
from pgregent.api.signed.route import signed_route
from pgregent.core.errors import Unavailable
from pgregent.messages.signing import HAS_PASSWORD
from pgregent.ports.keyring import Key

_ITERATIONS = 4096
"""As in SCRAM: the request tells an eavesdropper no more than a login does."""


def routes(key: Key, configured: Callable[[], Mapping[str, str]]) -> list[web.RouteDef]:
    """`configured` returns each role's password in this member's configuration. The status is 204
    if the request proves the same one, and 409 if not."""

    async def compare(body: Body) -> web.Response:
        expected = _proof(configured().get(body["user"], ""), body["salt"])
        is_same = hmac.compare_digest(expected.encode(), body["proof"].encode(errors="replace"))
        return web.Response(status=204 if is_same else 409)

    return [signed_route(key, HAS_PASSWORD, compare, user=str, salt=str, proof=str)]


async def find_obstacle(node: Node, client: SignedClient, user: str, password: str) -> str:
    """Return why this member may not give the role this password yet; empty if it may."""
    state = node.state
    salt = secrets.token_hex(16)
    if not node.serving or state.register is None or state.register.pending_upgrade is not None:
        return "the primary does not accept writes, or is being upgraded"
    fields = {"user": user, "salt": salt, "proof": _proof(password, salt)}

    async def ask(name: str) -> str:
        peer = state.peers.get(name)
        try:
            if peer is None or peer.record is None:
                raise Unavailable("peer", "no address")
            status = (await client.post(peer.record.api_url, HAS_PASSWORD, fields)).status
        except Unavailable:
            return f"{name} does not answer (start it; if it is lost, `pgregent remove` it)"
        if status in (204, 401, 409):
            return "" if status == 204 else f"{name} has not reloaded a file with the new one"
        return f"{name} cannot tell whether it has the new one (upgrade it, or alter the role)"

    names = {*state.peers, *(member.name for member in state.register.named)} - {state.me.name}
    return "; ".join(filter(None, await asyncio.gather(*map(ask, sorted(names)))))


def _proof(password: str, salt: str) -> str:
    salted = salt.encode(errors="replace")
    return hashlib.pbkdf2_hmac("sha256", password.encode(), salted, _ITERATIONS).hex()
