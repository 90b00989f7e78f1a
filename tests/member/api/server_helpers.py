"""Helpers that test_server.py shares with other tests."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from tests.rigs.api.members import LOOPBACK
from tests.rigs.waiting import LIMIT_S


@contextlib.asynccontextmanager
async def connected(port: int) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    reader, writer = await asyncio.open_connection(LOOPBACK, port)
    try:
        yield reader, writer
    finally:
        writer.close()


async def closed(reader: asyncio.StreamReader) -> None:
    """Wait until the server closes the connection."""
    async with asyncio.timeout(LIMIT_S):
        with contextlib.suppress(ConnectionError):
            while await reader.read(65536):
                pass
