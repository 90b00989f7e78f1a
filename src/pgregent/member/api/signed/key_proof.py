"""The request with which a member learns whether another one's file gives the same key."""

import secrets
from dataclasses import dataclass

from aiohttp import web

from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import PROVE_KEY, is_signed, sign
from pgregent.common.ports.keyring import Keyring
from pgregent.core.errors import Unavailable
from pgregent.member.api.exchange import parse_answer
from pgregent.member.api.forward import SignedClient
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


async def proves_key(client: SignedClient, api_url: str, name: str, key: bytes) -> bool:
    """Return whether `key` is that of the member `name`. Raises Unavailable."""
    request = ProveKey(nonce=secrets.token_hex(16))
    reply = await client.send(api_url, request)
    if reply.status == 401:
        return False
    if reply.status != 200:
        raise Unavailable("peer", f"{request.path} of {api_url} returned {reply}")
    proof = parse_answer(name, request, reply.document)
    return is_signed(key, _context(name), request.nonce.encode(), proof.signature)


def _context(name: str) -> str:
    return f"{PROVE_KEY} of {name}"
