"""Tests fetching WAL over the REST API from the agent of a member whose PostgreSQL is stopped."""

import contextlib
from collections.abc import AsyncIterator

import pytest

from pgregent.common.client.client import Client
from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.api.signed import wal
from tests.rigs.api.members import LOOPBACK, node, primary, served

KEY = b"the cluster's key"
SEGMENT = bytes(range(256)) * 64


async def read(number: int, start: int, end: int) -> tuple[int, bytes]:
    if number != 7:
        raise Refused(f"there is no segment {number}")
    return 3, SEGMENT[start:end]


@contextlib.asynccontextmanager
async def wal_server(key: Key) -> AsyncIterator[tuple[Client, str]]:
    async with served(node(primary()), wal.routes(KEY, read)) as port:
        yield Client(key, None), f"http://{LOOPBACK}:{port}/patroni"


async def test_a_part_of_a_segment_comes_with_its_timeline() -> None:
    async with wal_server(KEY) as (client, url):
        assert await wal.fetch_wal(client, url, 7, 8192, 16384) == (3, SEGMENT[8192:])


async def test_a_missing_segment_is_reported() -> None:
    async with wal_server(KEY) as (client, url):
        with pytest.raises(Unavailable, match=r"409: .*there is no segment 8"):
            await wal.fetch_wal(client, url, 8, 0, 8192)


async def test_wal_is_not_sent_without_the_key() -> None:
    async with wal_server(b"another key") as (client, url):
        with pytest.raises(Unavailable, match="401"):
            await wal.fetch_wal(client, url, 7, 0, 8192)


async def test_an_agent_that_is_gone() -> None:
    async with wal_server(KEY) as (client, url):
        pass
    with pytest.raises(Unavailable, match="no answer from"):
        await wal.fetch_wal(client, url, 7, 0, 8192)
