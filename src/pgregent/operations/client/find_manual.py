"""Finds an agent that serves the manual."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus

from pgregent.common.client.client import TIMEOUT_S, Client
from pgregent.common.client.replies import NoAnswer
from pgregent.common.manual.references import ROUTE
from pgregent.operations.client.target import Target


def find_manual(target: Target) -> str | None:
    """Return the URL of the first agent's manual that answers, if any does within a second."""
    # The caller may be printing from a running event loop.
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(asyncio.run, _first_answer(target)).result()


async def _first_answer(target: Target) -> str | None:
    for asked in [asyncio.create_task(_ask(target, name)) for name in sorted(target.agents)]:
        if url := await asked:
            return url
    return None


async def _ask(target: Target, name: str) -> str | None:
    host, port = target.agents[name]
    try:
        reply = await Client(tls=target.tls).send(name, (host, port), "GET", ROUTE, TIMEOUT_S)
    except NoAnswer:
        return None
    where = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    scheme = "http" if target.tls is None else "https"
    return f"{scheme}://{where}{ROUTE}" if reply.status == HTTPStatus.FOUND else None
