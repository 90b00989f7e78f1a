"""Helpers that test_liveness.py shares with other tests."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from pgregent.core.fitness import responsiveness
from pgregent.core.types.observation import PgState
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import SMALL, Members


@pytest.fixture(autouse=True)
def soon(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make login checks frequent enough for a test."""
    monkeypatch.setattr(responsiveness, "LOGIN_EVERY", 0.2)


async def primary(members: Members, **parameters: str) -> LocalServer:
    server = await members.add("n1", postgresql={"parameters": {**SMALL, **parameters}})
    await members.start_primary(server)
    await server.admit()
    assert (await server.observe()).state is PgState.PRIMARY
    return server


async def wait_for_login(server: LocalServer) -> None:
    async def gets_in() -> bool:
        return (await server.observe()).login_error == ""

    await pg.eventually("it gets in again", gets_in)


@asynccontextmanager
async def fake_server(word: bytes) -> AsyncIterator[sql.Server]:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1024)
        writer.write(word)
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1") as listener:
        yield sql.Server("127.0.0.1", listener.sockets[0].getsockname()[1])


def error(severity: str, code: str, message: str) -> bytes:
    fields = f"S{severity}\0VFATAL\0C{code}\0M{message}\0\0".encode()
    return b"E" + (len(fields) + 4).to_bytes(4, "big") + fields
