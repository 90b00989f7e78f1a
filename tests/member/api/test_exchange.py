"""Commands, `doctor` and agents send signed requests in one way, so what holds for one of them
holds for all."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

import pytest
from aiohttp import web

from pgregent.common.client.client import Client
from pgregent.common.client.replies import NoAnswer, Reply
from pgregent.common.client.statuses import Statuses, fetch_statuses
from pgregent.common.ports.keyring import AgentKeys, Keyring
from pgregent.core.codec import encode
from pgregent.core.errors import Refused
from pgregent.member.api import server
from pgregent.member.api.signed import wal
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.operations.client.target import known_agents
from pgregent.operations.doctor.examine import ask_for_probes
from pgregent.operations.doctor.messages import RunProbes
from pgregent.operations.doctor.probe_results import Probes
from pgregent.postgres.wal.segment_files import MAX_PART
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.api.statuses import status_json, status_with

KEY = b"the old key"


async def probe(_: RunProbes) -> web.Response:
    return web.Response(body=encode(Probes()))


PROBES = signed_route(KEY, Served(RunProbes, probe))


async def test_the_regular_checks_reach_an_agent_that_lacks_the_new_key() -> None:
    keys = Keyring(AgentKeys.weak(KEY), lambda: None)
    keys.renew(AgentKeys.weak(b"the new key"))
    async with served(node(primary()), [PROBES]) as port:
        agents = {"n1": (LOOPBACK, port)}
        assert await ask_for_probes(agents, keys, None) == {"n1": Probes()}
        (failure,) = (await ask_for_probes(agents, keys.own, None))["n1"].unchecked
    assert "another key" in failure.why


async def test_the_largest_part_of_a_wal_segment_arrives() -> None:
    data = bytes(range(256)) * (MAX_PART // 256)

    async def read(*_: int) -> tuple[int, bytes]:
        return 3, data

    async with served(node(primary()), wal.routes(KEY, read)) as port:
        url = f"http://{LOOPBACK}:{port}/patroni"
        timeline, found = await wal.fetch_wal(Client(KEY, None), url, 1, 0, MAX_PART)
    assert timeline == 3 and found == data


async def test_an_agent_with_an_ipv6_address_is_reached() -> None:
    async def show(_: web.Request) -> web.Response:
        return web.json_response(status_json())

    routes = [PROBES, web.get("/pgregent/status", show)]
    ready = server.runner(server.application(routes, None))
    await ready.setup()
    try:
        await server.listen(ready, "::1", 0, None)
        url = f"http://[::1]:{ready.addresses[0][1]}/patroni"
        assert (await Client(KEY, None).post("n1", url, RunProbes())).status == 200
        told = Statuses({"n2": status_with(members=[{"name": "n1", "api_url": url}])})
        assert (await fetch_statuses(known_agents(told))).primary == "n1"
    finally:
        await ready.cleanup()


@asynccontextmanager
async def responding(response: bytes) -> AsyncIterator[Callable[..., Awaitable[Reply]]]:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response)
        writer.close()

    async with await asyncio.start_server(respond, LOOPBACK, 0) as listener:
        yield partial(Client().send, "n1", listener.sockets[0].getsockname())


@pytest.mark.parametrize(
    "response",
    [
        b"",
        b"SSH-2.0\r\n\r\n",
        b"HTTP/1.0 OK\r\n\r\n",
        b"HTTP/1.0 200 OK\r\nContent-Length: many\r\n\r\n",
        b"HTTP/1.0 200 OK\r\n\r\n" + bytes(2000),
    ],
    ids=["closed", "another protocol", "no status", "invalid length", "too long"],
)
async def test_an_unusable_response_is_no_answer(
    response: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pgregent.common.client.client._BYTES_MAX", 1000)
    async with responding(response) as send:
        with pytest.raises(NoAnswer):
            await send("GET", "/", 30)


async def test_a_refusal_with_the_status_500_is_not_taken_for_a_bug() -> None:
    """Patroni's route refuses a scheduled restart like this during a pause."""
    async with responding(b"HTTP/1.0 500 No\r\npgregent-code: paused\r\n\r\nnot now") as send:
        reply = await send("POST", "/restart", 30)
    with pytest.raises(Refused, match="not now") as refused:
        reply.expect_success()
    assert refused.value.code == "paused"
