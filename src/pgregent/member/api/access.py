"""Authorizes REST requests, with Patroni's checks in Patroni's order."""

import asyncio
import base64
import hmac
import ipaddress
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from aiohttp import web

from pgregent.common.adapters import dns
from pgregent.common.messages.signing import PROVE_KEY, SIGNED
from pgregent.member.api import cross_origin
from pgregent.member.api.responses import text_response
from pgregent.member.config.sections.rest import BasicAuth, RestSecurity

SAFE_METHODS = frozenset({"GET", "HEAD", "OPTIONS"})
_LOOPBACK = ("127.0.0.0/8", "::1")
_REALM = {"WWW-Authenticate": 'Basic realm="Patroni"'}
_UNKNOWN_HOST = (
    "Access is denied: no pgregent.key or replication password is set, so the agent accepts "
    "this request only from the members' hosts and from restapi.allowlist"
)


@dataclass(slots=True)
class Access:
    """A reload replaces `rest`. `members` returns the hosts of all known members. Requests for the
    paths in `signed` need no password, because they are signed with the cluster's key.
    `unprotected` returns the paths where a signature proves nothing now, because the key is
    public."""

    rest: RestSecurity
    members: Callable[[], Iterable[str]]
    signed: frozenset[str] = frozenset()
    unprotected: Callable[[], frozenset[str]] = frozenset

    async def check(self, request: web.Request) -> web.Response | None:
        """Return the response that rejects the request, or None if the request is allowed."""
        # Browsers let any page open a WebSocket, and send messages through it.
        changes = request.method not in SAFE_METHODS or "Upgrade" in request.headers
        if changes and cross_origin.is_cross_origin(request, self.rest.extra_headers):
            return text_response(403, cross_origin.REFUSAL, "cross_origin")
        if request.path in self.unprotected() and not await self._is_known_host(request):
            return text_response(403, _UNKNOWN_HOST, "unknown_host")
        # Like the channel, the proof of the key has to work where an allowlist omits the members.
        only_reads = request.method in SAFE_METHODS or request.path == PROVE_KEY
        return None if only_reads else await self._refuse_change(request)

    def is_change(self, request: web.Request) -> bool:
        """True if `check` alone decides whether this request may make a change."""
        return request.method not in SAFE_METHODS and request.path not in SIGNED

    async def may_change(self, request: web.Request) -> bool:
        """True if this caller could also make a change, at a path that is not in `signed`."""
        is_foreign_page = cross_origin.is_cross_origin(request, self.rest.extra_headers)
        return not is_foreign_page and await self._refuse_change(request) is None

    async def _refuse_change(self, request: web.Request) -> web.Response | None:
        rest = self.rest
        restricted = rest.allowlist or rest.allowlist_include_members
        if restricted and not await self._is_allowlisted(request):
            return text_response(403, "Access is denied", "not_allowlisted")
        if rest.verify_client != "none" and not _has_certificate(request):
            return text_response(403, "client certificate required", "no_client_certificate")
        if request.path in self.signed:
            return None
        if rest.authentication is not None:
            reason = _authentication_error(rest.authentication, request)
            return web.Response(status=401, text=reason, headers=_REALM) if reason else None
        if restricted or rest.verify_client != "none":
            return None
        if await _is_among(request.remote, [*_LOOPBACK, *self.members()]):
            return None
        return text_response(
            403,
            "Access is denied: changes are accepted only from the members' hosts unless "
            "restapi.authentication, restapi.allowlist or restapi.verify_client is set",
            "unknown_host",
        )

    async def _is_known_host(self, request: web.Request) -> bool:
        hosts = [*_LOOPBACK, *self.members(), *self.rest.allowlist]
        return await _is_among(request.remote, hosts)

    async def _is_allowlisted(self, request: web.Request) -> bool:
        members = self.members() if self.rest.allowlist_include_members else ()
        return await _is_among(request.remote, [*self.rest.allowlist, *members])


def _authentication_error(credentials: BasicAuth, request: web.Request) -> str:
    header = request.headers.get("Authorization")
    if header is None:
        return "no auth header received"
    pair = f"{credentials.username}:{credentials.password.get_secret_value()}"
    expected = b"Basic " + base64.b64encode(pair.encode())
    same = hmac.compare_digest(expected, header.strip().encode(errors="replace"))
    return "" if same else "not authenticated"


def _has_certificate(request: web.Request) -> bool:
    transport = request.transport
    return transport is not None and bool(transport.get_extra_info("peercert"))


async def _is_among(remote: str | None, hosts: Iterable[str]) -> bool:
    """True if the address `remote` matches one of these addresses, networks or host names."""
    address = _parse_address(remote)
    if address is None:
        return False
    names: set[str] = set()
    for host in hosts:
        try:
            network = ipaddress.ip_network(host, strict=False)
        except ValueError:
            names.add(host)
            continue
        if address.version == network.version and address in network:
            return True
    # Resolve all names at once, so that a slow one does not delay clients from the others.
    lookups = [asyncio.create_task(_resolves_to(name, address)) for name in names]
    try:
        for answer in asyncio.as_completed(lookups):
            if await answer:
                return True
    finally:
        for task in lookups:
            task.cancel()
    return False


def _parse_address(text: str | None) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        address = ipaddress.ip_address((text or "").partition("%")[0])
    except ValueError:
        return None
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return mapped or address


async def _resolves_to(name: str, address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
    try:
        return address in map(_parse_address, await dns.addresses(name, strict=True))
    except OSError:
        return False
