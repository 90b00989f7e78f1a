"""HTTP clients that resolve host names through `adapters.dns`."""

import socket
import ssl
from functools import cache
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult

from pgregent.common.adapters import dns
from pgregent.common.adapters.tls_reload import new_context
from pgregent.common.ports.time_limits import time_limit


class _Resolver(AbstractResolver):
    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_UNSPEC
    ) -> list[ResolveResult]:
        return [
            ResolveResult(
                hostname=host,
                host=address,
                port=port,
                family=dns.family(address),
                proto=socket.IPPROTO_TCP,
                flags=socket.AI_NUMERICHOST | socket.AI_NUMERICSERV,
            )
            for address in await dns.addresses(host)
        ]

    async def close(self) -> None:
        pass


class _SystemContext(ssl.SSLContext):
    """Verifies servers with the system's CAs, which are read for the first such connection."""

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        return _system_context().wrap_bio(*arguments, **options)


@cache
def _system_context() -> ssl.SSLContext:
    context = new_context(system_cas=True)
    context.set_alpn_protocols(("http/1.1",))
    return context


SYSTEM_CAS = _SystemContext(ssl.PROTOCOL_TLS_CLIENT)


def connector(tls: ssl.SSLContext | None, **options: Any) -> aiohttp.TCPConnector:
    """Return a connector without a connection limit; `options` are passed to aiohttp."""
    # With its own cache aiohttp shares look-ups among requests, and when a session is closed, it
    # raises CancelledError in those that wait.
    return aiohttp.TCPConnector(
        resolver=_Resolver(),
        use_dns_cache=False,
        limit=0,
        ssl=SYSTEM_CAS if tls is None else tls,
        **options,
    )


def session(tls: ssl.SSLContext | None, timeout_s: float) -> aiohttp.ClientSession:
    """Return a session in which each request times out after `time_limit(timeout_s)`."""
    limit = aiohttp.ClientTimeout(total=time_limit(timeout_s))
    return aiohttp.ClientSession(connector=connector(tls), timeout=limit)
