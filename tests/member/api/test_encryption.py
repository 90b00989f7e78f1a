"""Tests what someone between two agents gets of a private answer, and what they can change."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from functools import partial

import pytest

from pgregent.common.client.client import Client
from pgregent.common.client.replies import NoAnswer, Reply
from pgregent.common.messages.configuration import ShowConfig
from pgregent.common.messages.report import ReadMember
from pgregent.common.messages.signing import ASKS_FOR_ENCRYPTION, ASKS_FOR_STATUS, HEADER, WAL, sign
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.api.signed import wal
from pgregent.operations.comparison.messages import ReadOriginals
from pgregent.operations.upgrade.messages import FetchCatalogs
from tests.rigs.api.members import LOOPBACK, node, primary, served

KEY = b"the members' key"
ROW = b"card 4000 1234 5678"
MISSING = 2
"""The number of a segment that the agent lacks."""
Change = Callable[[bytes], bytes]


async def read(number: int, *_: int) -> tuple[int, bytes]:
    if number == MISSING:
        raise Refused(ROW.decode(), "missing")
    return 3, ROW


@contextlib.asynccontextmanager
async def tapped(
    seen: list[bytes], *, request: Change = bytes, response: Change = bytes
) -> AsyncIterator[str]:
    """Yield the URL of a proxy for an agent, which notes each response."""

    async def pass_on(client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        agent, to_agent = await asyncio.open_connection(LOOPBACK, port)
        to_agent.write(request(await client.readuntil(ASKS_FOR_STATUS)))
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
    return await wal.fetch_wal(Client(KEY, None), url, 1, 0, 8192)


async def test_a_row_arrives_but_is_not_readable_on_the_way() -> None:
    seen: list[bytes] = []
    async with tapped(seen) as url:
        assert [await fetch(url), await fetch(url)] == [(3, ROW)] * 2
    first, second = (one.partition(b"\r\n\r\n")[2] for one in seen)
    assert ROW not in first and first != second


@pytest.mark.parametrize(
    "weaker", [b"    ", b" " + ASKS_FOR_ENCRYPTION], ids=["clear text", "the older form"]
)
async def test_a_captured_request_cannot_be_turned_into_a_weaker_one(weaker: bytes) -> None:
    seen: list[bytes] = []
    async with tapped(seen, request=lambda data: data.replace(ASKS_FOR_STATUS, weaker)) as url:
        with pytest.raises(Unavailable, match="401"):
            await fetch(url)
    assert ROW not in seen[0]


async def test_a_changed_answer_is_not_used() -> None:
    async with tapped([], response=lambda data: data[:-1] + bytes([data[-1] ^ 1])) as url:
        with pytest.raises(Unavailable):
            await fetch(url)


async def ask(url: str, number: int = 1) -> Reply:
    return await Client(KEY, None).post("n1", url, wal.FetchWal(number=number, start=0, end=8192))


async def test_an_earlier_answer_does_not_fit_a_repeated_request() -> None:
    seen: list[bytes] = []
    async with tapped(seen, response=lambda _: seen[0]) as url:
        assert await fetch(url) == (3, ROW)
        with pytest.raises(NoAnswer):
            await fetch(url)


@pytest.mark.parametrize("status", [b"200", b"202", b"302"])
async def test_an_answer_in_clear_text_is_not_used(status: bytes) -> None:
    async with tapped([], response=lambda _: b"HTTP/1.0 %b OK\r\n\r\n{}" % status) as url:
        with pytest.raises(NoAnswer):
            await ask(url)


async def test_a_refusal_is_encrypted_too() -> None:
    seen: list[bytes] = []
    async with tapped(seen) as url:
        reply = await ask(url, MISSING)
    assert (reply.status, reply.code) == (409, "missing")
    assert ROW in reply.body and ROW not in seen[0]


async def test_a_refusal_cannot_be_turned_into_a_success() -> None:
    async with tapped([], response=lambda data: data.replace(b" 409 ", b" 200 ", 1)) as url:
        with pytest.raises(NoAnswer):
            await ask(url, MISSING)


async def test_a_signed_request_for_clear_text_is_refused() -> None:
    body = b'{"number": 1, "start": 0, "end": 8192}'
    async with served(node(primary()), wal.routes(KEY, read)) as port:
        send = partial(Client().send, "n1", (LOOPBACK, port))
        reply = await send("POST", WAL, 30, body=body, headers={HEADER: sign(KEY, WAL, body)})
    assert reply.status == 400 and ROW not in reply.body


def test_catalogs_logs_and_the_configuration_are_private_too() -> None:
    assert all(kind.is_private for kind in (FetchCatalogs, ReadMember, ReadOriginals, ShowConfig))
