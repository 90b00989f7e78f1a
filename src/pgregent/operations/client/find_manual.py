"""Finds an agent that serves the manual."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus

from pgregent.common.manual.references import ROUTE
from pgregent.member.api.client import TIMEOUT_S
from pgregent.member.api.exchange import Endpoint, NoAnswer
from pgregent.operations.client.target import Target


def find_manual(target: Target) -> str | None:
    """Return the URL of the first agent's manual that answers, if any does within a second."""
    # The caller may be printing from a running event loop.
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(asyncio.run, _first_answer(target)).result()


async def _first_answer(target: Target) -> str | None:
    agents = (Endpoint(name, at, target.tls) for name, at in sorted(target.agents.items()))
    for asked in [asyncio.create_task(_ask(agent)) for agent in agents]:
        if url := await asked:
            return url
    return None


async def _ask(agent: Endpoint) -> str | None:
    try:
        reply = await agent.send("GET", ROUTE, TIMEOUT_S)
    except NoAnswer:
        return None
    host, port = agent.address
    where = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    scheme = "http" if agent.tls is None else "https"
    return f"{scheme}://{where}{ROUTE}" if reply.status == HTTPStatus.FOUND else None
