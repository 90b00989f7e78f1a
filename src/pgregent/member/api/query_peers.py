"""Queries the agents of all other members in parallel."""

import asyncio
import ssl
from typing import cast

import aiohttp
from yarl import URL

from pgregent.common.adapters import http
from pgregent.member.api.node import Node, is_silent

TIMEOUT_S = 1.0


async def query_peers(
    node: Node, tls: ssl.SSLContext | None, path: str = ""
) -> dict[str, dict[str, object]]:
    """Return each member's JSON response to GET `path` (default: /patroni), by member name.

    A failed request gives an empty object. Members that have stopped sending heartbeats are
    skipped. `tls` is the client context for agents that use TLS.
    """
    reachable = [r for r in node.peer_records if r.api_url and not is_silent(node.state, r)]
    if not reachable:
        return {}
    async with http.session(tls, TIMEOUT_S) as session:
        answers = await asyncio.gather(*(get_json(session, r.api_url, path) for r in reachable))
    return {r.incarnation.name: answer for r, answer in zip(reachable, answers, strict=True)}


async def get_json(
    session: aiohttp.ClientSession, api_url: str, path: str = ""
) -> dict[str, object]:
    """Return the JSON object at `api_url`, or at `path` on that host; empty on any failure."""
    try:
        url = URL(api_url).join(URL(path)) if path else URL(api_url)
        async with session.get(url, allow_redirects=False) as answer:
            found = cast(object, await answer.json())
    except aiohttp.ClientError, OSError, ValueError:
        return {}
    return cast(dict[str, object], found) if isinstance(found, dict) else {}
