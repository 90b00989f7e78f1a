"""The request with which a member learns whether another one's file gives the same key."""

import secrets
from dataclasses import dataclass

from aiohttp import web

from pgregent.common.client.client import Client
from pgregent.common.client.replies import UNAUTHORIZED
from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import PROVE_KEY, is_signed, sign
from pgregent.common.ports.keyring import Keyring
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.api.signed.route import Served, signed_route


@dataclass(frozen=True, kw_only=True)
class KeyProof:
    signature: str


@dataclass(frozen=True, kw_only=True)
class ProveKey(Request[KeyProof]):
    """Ask for a signature with the member's own key. That it accepts a key proves too little,
    because an earlier key expires."""

    path = PROVE_KEY

    nonce: str


def routes(keyring: Keyring, name: str) -> list[web.RouteDef]:
    async def prove(request: ProveKey) -> KeyProof:
        nonce = request.nonce.encode(errors="replace")
        return KeyProof(signature=sign(keyring.own.member, _context(name), nonce))

    return [signed_route(keyring, Served(ProveKey, prove))]


async def proves_key(client: Client, api_url: str, name: str, key: bytes) -> bool:
    """Return whether `key` is that of the member `name`. Raises Unavailable."""
    request = ProveKey(nonce=secrets.token_hex(16))
    try:
        proof = await client.ask(name, api_url, request)
    except Refused as refused:
        if refused.code == UNAUTHORIZED:
            return False
        raise Unavailable("peer", str(refused)) from None
    return is_signed(key, _context(name), request.nonce.encode(), proof.signature)


def _context(name: str) -> str:
    return f"{PROVE_KEY} of {name}"
