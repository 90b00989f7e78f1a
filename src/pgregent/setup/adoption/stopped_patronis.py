"""Finds the Patroni processes that are stopped, although their keys are still in the DCS."""

import asyncio
import ipaddress
import json
from collections.abc import Collection
from contextlib import suppress
from typing import Any, cast
from urllib.parse import urlsplit

from pgregent.common.ports.time_limits import time_limit
from pgregent.member.agent.patroni_keys.reader import Entries

_CONNECT_TIMEOUT_S = 2.0


async def find_stopped_patronis(
    entries: Entries, base: str, members: Collection[str]
) -> frozenset[str]:
    """Return the `members` whose hosts refuse connections to Patroni's REST port. A host that does
    not answer proves nothing."""
    keys = {name: f"{base}/members/{name}" for name in members}
    refused = await asyncio.gather(*(_is_stopped(entries, key) for key in keys.values()))
    return frozenset(name for name, so in zip(keys, refused, strict=True) if so)


async def _is_stopped(entries: Entries, key: str) -> bool:
    """True if nothing listens at the REST address in this member key."""
    with suppress(KeyError, ValueError, RecursionError, AttributeError):
        member = cast(dict[str, Any], json.loads(entries[key].value))
        rest = urlsplit(str(member["api_url"]))
        postgres = urlsplit(str(member.get("conn_url")))
        if rest.hostname and rest.port and postgres.hostname:
            # The host may resolve to this machine while Patroni listens on another address.
            here = await _is_loopback(rest.hostname) and not await _is_loopback(postgres.hostname)
            return not here and await _is_port_closed(rest.hostname, rest.port)
    return False


async def _is_loopback(host: str) -> bool:
    """True if the host resolves to a loopback address, or does not resolve."""
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, None)
    except OSError:
        return True
    return any(ipaddress.ip_address(str(address[4][0])).is_loopback for address in found)


async def _is_port_closed(host: str, port: int) -> bool:
    try:
        async with asyncio.timeout(time_limit(_CONNECT_TIMEOUT_S)):
            _, writer = await asyncio.open_connection(host, port)
    except ConnectionRefusedError:
        return True
    except OSError:  # TimeoutError is one, too.
        return False
    writer.close()
    return False
