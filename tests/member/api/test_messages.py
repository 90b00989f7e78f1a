"""Tests typed requests between the commands' client and a real web server, also when the two sides
know different options, and when the answer is cut short or the agent has a bug."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest

from pgregent.common.client.replies import NoAnswer
from pgregent.common.messages.operations import (
    RestartServer,
)
from pgregent.common.messages.request import Request, Started
from pgregent.common.messages.status import ProcessIds
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.api import status
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.operations.client.target import Target
from tests.rigs.api.members import LOOPBACK, node, primary, served


@dataclass(frozen=True, kw_only=True)
class FutureRestart(RestartServer):
    """A later release's request, with one more option."""

    gently: bool = False


def target(port: int = 0) -> Target:
    return Target(scope="test", origin="test", agents={"n1": (LOOPBACK, port)}, key=lambda: b"s")


async def ask(port: int, request: Request[object]) -> object:
    return await asyncio.to_thread(target(port).ask, "n1", request)


async def test_an_agent_refuses_an_unknown_option_only_if_it_is_used() -> None:
    received: list[RestartServer] = []

    async def restart(request: RestartServer) -> Started:
        received.append(request)
        return Started()

    member = node(primary())
    route = signed_route(target().key(), Served(RestartServer, restart))
    async with served(member, [route, *status.routes(member, ProcessIds)]) as port:
        with pytest.raises(Refused, match="gently") as refused:
            await ask(port, FutureRestart(started_at="1", gently=True))
        assert await ask(port, FutureRestart(started_at="2", trial=True)) == Started()
    assert refused.value.code == "unknown_option"
    assert received == [RestartServer(started_at="2", trial=True)]


async def test_an_agents_bug_is_not_reported_as_a_refusal(caplog: pytest.LogCaptureFixture) -> None:
    async def restart(_: RestartServer) -> Started:
        raise KeyError("a password")

    route = signed_route(target().key(), Served(RestartServer, restart))
    async with served(node(primary()), [route]) as port:
        with pytest.raises(Unavailable) as failed:
            await ask(port, RestartServer(started_at="1"))
    assert failed.value.code == "internal_error"
    assert "a password" not in str(failed.value)
    assert any(record.exc_info for record in caplog.records)


@contextlib.asynccontextmanager
async def responding(response: bytes) -> AsyncIterator[int]:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"}")
        writer.write(b"HTTP/1.0 202 Accepted\r\n" + response)
        writer.close()

    async with await asyncio.start_server(respond, LOOPBACK, 0) as server:
        yield server.sockets[0].getsockname()[1]


async def test_an_incomplete_json_answer_is_an_error() -> None:
    async with responding(b'\r\n{"begun": tr') as port:
        with pytest.raises(NoAnswer):
            await ask(port, RestartServer(started_at="1"))


async def test_a_response_that_is_shorter_than_announced_is_an_error() -> None:
    async with responding(b"Content-Length: 22\r\n\r\nrestarted") as port:
        with pytest.raises(NoAnswer):
            await asyncio.to_thread(target(port).call, "n1", "POST", "/restart", {})
