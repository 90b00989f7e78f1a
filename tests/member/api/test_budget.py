"""Tests what callers without a key can make a port hold, and who is still served meanwhile."""

import asyncio
import contextlib
import gzip
import socket
import threading
from collections.abc import AsyncIterator, Iterable
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web

from pgregent.common.adapters.listener import connection
from pgregent.common.adapters.listener.budget import CONNECTION_BYTES, Budget, Claim
from pgregent.common.adapters.listener.turns import Turns
from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.adapters.peers.websocket import PATH
from pgregent.common.client.client import Client
from pgregent.common.messages.operations import StartSwitchover
from pgregent.common.messages.signing import HEADER, SWITCHOVER, sign, sign_request
from pgregent.common.ports.peers import PeerClosed, PeerEvent, PeerMessage
from pgregent.common.utilities.threads import wait_for_thread
from pgregent.member.api import body, server
from pgregent.member.api.access import Access
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.api.tls import server_context
from pgregent.member.config.sections.rest import RestSecurity
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.certificates import Authority
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = pytest.mark.event_loops("asyncio", "uvloop")

KEY = b"the members' key"
PLACES = 48
STRANGER = "127.0.0.2"
POST = f"POST {SWITCHOVER} HTTP/1.1\r\nHost: n1\r\nContent-Length: 900000\r\n\r\n".encode()
UPGRADE = (
    f"GET {PATH} HTTP/1.1\r\nHost: n1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
).encode()
ASKED = StartSwitchover(term=1, candidate="n2")


@pytest.fixture(autouse=True)
def small_budget_without_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "BUDGET_BYTES", PLACES * CONNECTION_BYTES)
    for name in ("IDLE_S", "WRITE_S"):
        monkeypatch.setattr(server, name, 3600.0)
    monkeypatch.setattr(body, "BODY_S", 3600.0)
    monkeypatch.setattr("pgregent.common.adapters.peers.timers.HANDSHAKE_S", 3600.0)


async def start(_: StartSwitchover) -> web.Response:
    return web.Response(status=202)


SIGNED = signed_route(KEY, Served(StartSwitchover, start))


@contextlib.asynccontextmanager
async def burst(
    port: int, sent: bytes, count: int, *, kept: int, source: str = STRANGER
) -> AsyncIterator[list[bytes]]:
    """Open `count` connections that send `sent`, and wait until the server has closed all but
    `kept` of them. Yield what those have received."""
    loop = asyncio.get_running_loop()
    ended: list[bytes] = []

    async def call() -> None:
        received = b""
        with socket.socket() as client, contextlib.suppress(ConnectionError):
            client.setblocking(False)
            client.bind((source, 0))
            await loop.sock_connect(client, (LOOPBACK, port))
            with contextlib.suppress(ConnectionError):
                await loop.sock_sendall(client, sent)
            while data := await loop.sock_recv(client, 65536):
                received += data
        ended.append(received)

    calls = [asyncio.create_task(call()) for _ in range(count)]
    try:
        await eventually("the others are refused", lambda: len(ended) >= count - kept)
        yield ended
    finally:
        for one in calls:
            one.cancel()
        await asyncio.wait(calls)


async def status_of(port: int, path: str = "/primary") -> int:
    return (await Client().send("n1", (LOOPBACK, port), "GET", path, LIMIT_S)).status


@pytest.mark.parametrize(
    ("sent", "kept"),
    [
        pytest.param(b"", PLACES, id="idle"),
        pytest.param(
            b"GET / HTTP/1.1\r\n" + (b"x: " + b"x" * 8000 + b"\r\n") * 40, 4, id="headers"
        ),
        pytest.param(POST + b" " * 400_000, 3, id="bodies"),
    ],
)
@pytest.mark.parametrize("source", [STRANGER, LOOPBACK])
async def test_a_burst_is_refused_but_a_check_is_not(sent: bytes, kept: int, source: str) -> None:
    async with served(node(primary()), [SIGNED]) as port:
        async with burst(port, sent, 2 * PLACES, kept=kept, source=source) as refused:
            assert {one[:12] for one in refused} == {b"HTTP/1.1 503"}
            assert await status_of(port) == 200
        assert await status_of(port) == 200


async def test_a_large_signed_request_passes_a_burst(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "BUDGET_BYTES", 2 * PLACES * CONNECTION_BYTES)
    data = sign_request(KEY, ASKED)[0].ljust(1 << 20)
    headers = {HEADER: sign(KEY, SWITCHOVER, data)}
    async with (
        served(node(primary()), [SIGNED]) as port,
        burst(port, POST + b" " * 400_000, 30, kept=7),
    ):
        agent = ("n1", (LOOPBACK, port))
        reply = await Client().send(*agent, "POST", SWITCHOVER, LIMIT_S, body=data, headers=headers)
    assert reply.status == 202


@pytest.mark.needs("openssl")
async def test_unfinished_tls_handshakes_count(tmp_path: Path) -> None:
    certificate, key = Authority(tmp_path).issue("agent")
    tls = server_context(
        RestSecurity().model_copy(update={"certfile": certificate, "keyfile": key})
    )
    async with (
        served(node(primary()), tls=tls) as port,
        burst(port, b"\x16\x03\x01", PLACES, kept=PLACES // 8),
        aiohttp.ClientSession() as session,
        session.get(f"https://{LOOPBACK}:{port}/primary", ssl=False) as answer,
    ):
        assert answer.status == 200


async def test_a_channel_counts_only_until_its_handshake_ends(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in ("STUCK_AFTER_S", "SUBSCRIBER_SILENCE_S"):
        monkeypatch.setattr(f"pgregent.common.adapters.peers.timers.{name}", 3600.0)
    events: list[PeerEvent] = []
    agent = PeerChannel("n1", KEY, lambda _: None)
    watcher = PeerChannel("watcher", KEY, events.append, subscriber=True)

    async def hear(payload: bytes) -> None:
        agent.publish(payload)
        await eventually(
            "the payload arrives",
            lambda: any(isinstance(e, PeerMessage) and e.payload == payload for e in events),
        )

    async with served(node(primary()), agent.routes()) as port:
        await agent.start()
        await watcher.start()
        try:
            watcher.set_peers({"n1": (LOOPBACK, port)})
            await hear(b"first")
            async with burst(port, UPGRADE, 2 * PLACES, kept=PLACES, source=LOOPBACK):
                await hear(b"last")
            assert not any(isinstance(event, PeerClosed) for event in events)
        finally:
            await watcher.close()
            await agent.close()


@pytest.mark.parametrize("kind", ["signed", "authorized", "stream", "anonymous"])
async def test_who_outlasts_a_burst_from_the_same_address(kind: str) -> None:
    has_begun = asyncio.Event()
    may_end = asyncio.Event()
    has_ended = asyncio.Event()

    async def work(request: object) -> web.Response:
        if kind == "stream" and isinstance(request, web.Request):
            connection.mark_stream(request)
        has_begun.set()
        try:
            await may_end.wait()
        finally:
            has_ended.set()
        return web.Response()

    routes = [signed_route(KEY, Served(StartSwitchover, work)), web.route("*", "/work", work)]
    async with served(node(primary()), routes, Access(RestSecurity(), list)) as port:
        agent = ("n1", (LOOPBACK, port))
        method = "POST" if kind == "authorized" else "GET"
        asking = asyncio.create_task(
            Client(KEY).post(*agent, ASKED, LIMIT_S)
            if kind == "signed"
            else Client().send(*agent, method, "/work", LIMIT_S)
        )
        await eventually("the work begins", has_begun.is_set)
        async with burst(port, b"", 2 * PLACES, kept=PLACES, source=LOOPBACK):
            if kind != "anonymous":
                may_end.set()
            await eventually("the work ends", has_ended.is_set)
            assert (await asking).status == (503 if kind == "anonymous" else 200)


async def test_responses_that_are_not_read_count() -> None:
    async def large(_: web.Request) -> web.Response:
        return web.Response(body=bytes(PLACES * CONNECTION_BYTES))

    async with served(node(primary()), [web.get("/large", large)]) as port:
        assert await status_of(port, "/large") == 503


async def test_a_busy_client_is_never_refused_for_its_earlier_requests() -> None:
    headers = {"Cookie": "x" * 8000}
    async with served(node(primary())) as port, aiohttp.ClientSession(headers=headers) as session:
        for _ in range(5 * PLACES):
            async with session.get(f"http://{LOOPBACK}:{port}/primary") as answer:
                assert (answer.status, bool(await answer.read())) == (200, True)


async def test_a_compressed_body_is_not_unpacked() -> None:
    data = sign_request(KEY, ASKED)[0]
    headers = {HEADER: sign(KEY, SWITCHOVER, data), "Content-Encoding": "gzip"}
    async with served(node(primary()), [SIGNED]) as port:
        agent = ("n1", (LOOPBACK, port))
        for packed in (gzip.compress(data), b"invalid"):
            reply = await Client().send(
                *agent, "POST", SWITCHOVER, LIMIT_S, body=packed, headers=headers
            )
            assert reply.status == 415


def fill(budget: Budget, addresses: Iterable[str], size: int) -> list[Claim]:
    claims = [Claim(address) for address in addresses]
    for claim in claims:
        assert budget.add(claim, size) == []
    return claims


def test_the_address_that_holds_the_most_loses_its_oldest_claim() -> None:
    budget = Budget(30)
    _, oldest, _ = fill(budget, "abb", 10)
    assert budget.add(Claim("c"), 10) == [oldest]
    assert budget.used == 30


def test_streams_leave_room_and_are_spared_only_while_they_are_silent() -> None:
    budget = Budget(40)
    streams = fill(budget, "aaaa", 10)
    for stream in streams:
        budget.keep(stream)
    newcomer = Claim("b")
    assert budget.add(newcomer, 5) == [streams[3]]
    assert budget.add(streams[0], 10) == [streams[0]]
    for claim in (*streams, newcomer):
        budget.remove(claim)
    assert budget.used == 0


async def test_another_address_does_not_wait_for_a_burst() -> None:
    turns = Turns()
    order: list[str] = []

    async def call(address: str) -> None:
        await turns.take(address)
        order.append(address)

    await asyncio.gather(*map(call, "a" * 100 + "b" + "a" * 100))
    assert order.index("b") < 10


@pytest.mark.event_loops("asyncio")
async def test_a_stalled_agent_refuses_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.get_running_loop()
    clock = loop.time

    async def stall(_: web.Request) -> web.Response:
        monkeypatch.setattr(loop, "time", lambda: clock() + LIMIT_S / 3)
        return web.Response()

    async with served(node(primary()), [web.get("/stall", stall)]) as port:
        statuses = await asyncio.gather(*(status_of(port, "/stall") for _ in range(PLACES // 2)))
    assert set(statuses) == {200}


async def test_a_refused_request_keeps_its_lock_until_its_thread_ends() -> None:
    lock = asyncio.Lock()
    may_end = threading.Event()

    async def work() -> None:
        async with lock:
            await wait_for_thread(asyncio.to_thread(may_end.wait, LIMIT_S))

    task = asyncio.create_task(work())
    await eventually("the work begins", lock.locked)
    task.cancel()
    for _ in range(5):
        await asyncio.sleep(0)
    was_locked = lock.locked()
    may_end.set()
    await asyncio.wait([task])
    assert was_locked and task.cancelled()
