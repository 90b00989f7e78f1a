"""Starts a server that is expected to fail."""

import asyncio

from pgregent.member.server.local_server import LocalServer
from tests.rigs.waiting import LIMIT_S


async def exit_of(server: LocalServer, deadline: float | None) -> tuple[str, bool]:
    """Return what is reported about a failed start."""
    exits: asyncio.Queue[tuple[str, bool]] = asyncio.Queue()

    def on_exit(why: str, *, data_at_fault: bool = True) -> None:
        exits.put_nowait((why, data_at_fault))

    await server.open(on_exit)
    starting = asyncio.create_task(server.start("", "", None, False, deadline))
    try:
        async with asyncio.timeout(LIMIT_S):
            return await exits.get()
    finally:
        starting.cancel()
        await asyncio.wait({starting})
        await server.stop(immediate=True)
