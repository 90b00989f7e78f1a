"""Tests what someone between two agents gets of a private answer, and what they can change."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable

import pytest

from pgregent.api.forward import SignedClient
from pgregent.api.signed import wal
from pgregent.comparison.messages import ReadOriginals
from pgregent.core.errors import Unavailable
from pgregent.messages.configuration import ShowConfig
from pgregent.messages.report import ReadMember
from pgregent.messages.signing import ASKS_FOR_ENCRYPTION
from pgregent.upgrade.messages import FetchCatalogs
from tests.rigs.api.members import LOOPBACK, node, primary, served

KEY = b"the members' key"
ROW = b"card 4000 1234 5678"
Change = Callable[[bytes], bytes]


async def read(*_: int) -> tuple[int, bytes]:
    return 3, ROW


@contextlib.asynccontextmanager
async def tapped(
    seen: list[bytes], *, request: Change = bytes, response: Change = bytes
) -> AsyncIterator[str]:
    """Yield the URL of a proxy for an agent, which notes each response."""

    async def pass_on(client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        agent, to_agent = await asyncio.open_connection(LOOPBACK, port)
        to_agent.write(request(await client.readuntil(ASKS_FOR_ENCRYPTION)))
        seen.append(await agent.read())
        to_client.write(response(seen[-1]))
        for writer in (to_agent, to_client):
            writer.close()

    async with (
        served(node(primary()), wal.routes(KEY, read)) as port,
        await asyncio.start_server(pass_on, LOOPBACK) as server,
    ):
        yield f"http://{LOOPBACK}:{server.sockets[0].getsockname()[1]}/patroni"


async def fetch(url: str) -> tuple[int, bytes]:
    return await wal.fetch_wal(SignedClient(KEY, None), url, 1, 0, 8192)


async def test_a_row_arrives_but_is_not_readable_on_the_way() -> None:
    seen: list[bytes] = []
    async with tapped(seen) as url:
        assert [await fetch(url), await fetch(url)] == [(3, ROW)] * 2
    first, second = (one.partition(b"\r\n\r\n")[2] for one in seen)
    assert ROW not in first and first != second


async def test_a_captured_request_cannot_be_turned_into_one_for_clear_text() -> None:
    seen: list[bytes] = []
    async with tapped(seen, request=lambda data: data.replace(ASKS_FOR_ENCRYPTION, b"   ")) as url:
        with pytest.raises(Unavailable, match="401"):
            await fetch(url)
    assert ROW not in seen[0]


async def test_a_changed_answer_is_not_used() -> None:
    async with tapped([], response=lambda data: data[:-1] + bytes([data[-1] ^ 1])) as url:
        with pytest.raises(Unavailable):
            await fetch(url)


def test_catalogs_logs_and_the_configuration_are_private_too() -> None:
    assert all(kind.is_private for kind in (FetchCatalogs, ReadMember, ReadOriginals, ShowConfig))
