"""Tests how the agent's real HTTP server, on the loopback interface, handles methods, paths and
misbehaving clients."""

import asyncio
import contextlib
import http.client
import re
import socket
import struct
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator

import aiohttp
import pytest
from aiohttp import web
from yarl import URL

from pgregent.common.adapters.peers.auth import derive_key
from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.common.messages.status import ProcessIds
from pgregent.common.ports.peers import PeerClosed, PeerEvent, PeerMessage
from pgregent.member.api import health, server, status
from pgregent.member.api.node import Node
from tests.member.api.server_helpers import closed, connected
from tests.rigs.api.members import LOOPBACK, node, primary, served, standby
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = pytest.mark.event_loops("asyncio", "uvloop")

DOCUMENTS = {"/patroni", "/cluster", "/history", "/metrics", "/pgregent/status"}
PATHS = sorted(health.PATHS | DOCUMENTS | {"/liveness", "/readiness"})
IDLE_S = 0.2


def own_routes(subject: Node) -> list[web.RouteDef]:
    return status.routes(subject, lambda: ProcessIds(agent=1))


@pytest.mark.parametrize("subject", [node(primary()), node(standby(), mode="on")])
async def test_head_and_options_return_the_code_of_get(subject: Node) -> None:
    async with served(subject, own_routes(subject)) as port, aiohttp.ClientSession() as session:
        for path in PATHS:
            url = f"http://{LOOPBACK}:{port}{path}"
            async with session.get(url) as answer:
                code = answer.status
            for method in ("HEAD", "OPTIONS"):
                for spelt in {url, url.rstrip("/") + "/", url + "?lag=1GB"}:
                    async with session.request(method, spelt) as answer:
                        assert (answer.status, await answer.read()) == (code, b""), (method, spelt)


@pytest.mark.parametrize(
    ("method", "path", "code"),
    [
        ("GET", "/xprimaryx", 404),
        ("GET", "/primary/x", 404),
        ("GET", "/primary//", 404),
        ("GET", "//primary", 404),
        ("GET", "/Primary", 404),
        ("HEAD", "/xprimaryx", 404),
        ("OPTIONS", "/xprimaryx", 404),
        ("POST", "/primary", 405),
        ("DELETE", "/cluster", 405),
    ],
)
async def test_unknown_paths_and_methods(method: str, path: str, code: int) -> None:
    async with (
        served(node(primary())) as port,
        aiohttp.ClientSession() as session,
        session.request(method, URL(f"http://{LOOPBACK}:{port}{path}", encoded=True)) as answer,
    ):
        assert answer.status == code
        if method not in ("HEAD", "OPTIONS"):
            assert path in (await answer.json())["error"]


async def test_a_bad_parameter_is_named() -> None:
    async with (
        served(node(standby())) as port,
        aiohttp.ClientSession() as session,
        session.get(f"http://{LOOPBACK}:{port}/replica?lag=16KB") as answer,
    ):
        assert answer.status == 400
        assert re.match("lag: .*'16KB'", (await answer.json())["error"])


async def test_the_check_of_haproxy() -> None:
    """What `option httpchk` sends by default."""
    async with served(node(primary())) as port:
        reader, writer = await asyncio.open_connection(LOOPBACK, port)
        writer.write(b"OPTIONS / HTTP/1.0\r\n\r\n")
        async with asyncio.timeout(LIMIT_S):
            answer = await reader.read()
        writer.close()
    assert answer.startswith(b"HTTP/1.0 200 OK\r\n")
    assert answer.endswith(b"\r\n\r\n")


# --- clients that are slow ---------------------------------------------------------------------


async def dribble(writer: asyncio.StreamWriter) -> None:
    """A request head that comes a byte at a time and never ends."""
    with contextlib.suppress(ConnectionError):
        writer.write(b"GET / HTTP/1.1\r\nx: ")
        while True:
            writer.write(b"x")
            await asyncio.sleep(IDLE_S / 10)


ONE_REQUEST = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n"
NO_BODY = b"GET / HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\nx"


@pytest.mark.parametrize("sent", [b"", b"GET / HT", ONE_REQUEST, ONE_REQUEST + b"GE", NO_BODY])
async def test_an_idle_connection_is_closed(sent: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "IDLE_S", IDLE_S)
    monkeypatch.setattr(server, "LINGER_S", IDLE_S)
    began = time.monotonic()
    async with served(node(primary())) as port, connected(port) as (reader, writer):
        writer.write(sent)
        await closed(reader)
        assert time.monotonic() - began > IDLE_S / 2


@pytest.mark.parametrize("first", [b"", ONE_REQUEST])
async def test_a_slow_request_is_cut_off(first: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "IDLE_S", IDLE_S)
    began = time.monotonic()
    async with served(node(primary())) as port, connected(port) as (reader, writer):
        writer.write(first)
        dribbling = asyncio.create_task(dribble(writer))
        try:
            await closed(reader)
            assert time.monotonic() - began > IDLE_S / 2
        finally:
            dribbling.cancel()
            await asyncio.wait([dribbling])


async def large(_: web.Request) -> web.Response:
    """Respond with more than the kernel buffers."""
    return web.Response(body=bytes(16 << 20))


LARGE = web.get("/large", large)
ASK_FOR_LARGE = b"GET /large HTTP/1.1\r\nhost: x\r\n\r\n"


def is_disconnected(client: socket.socket) -> bool:
    try:
        client.send(b"\r\n")
    except ConnectionError:
        return True
    return False


@contextlib.asynccontextmanager
async def reads_nothing(port: int) -> AsyncIterator[socket.socket]:
    with socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.setblocking(False)
        await asyncio.get_running_loop().sock_connect(client, (LOOPBACK, port))
        yield client


async def test_a_client_that_reads_nothing_is_cut_off(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(server, "WRITE_S", IDLE_S)
    loop = asyncio.get_running_loop()
    async with served(node(primary()), [LARGE]) as port, reads_nothing(port) as client:
        await loop.sock_sendall(client, ASK_FOR_LARGE)
        await eventually("the server disconnects", lambda: is_disconnected(client))
    assert caplog.messages == []


async def test_a_client_that_disconnects_before_the_response(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The client resets the connection while the server waits to write: nothing is logged."""
    loop = asyncio.get_running_loop()
    async with served(node(primary()), [LARGE]) as port:
        async with reads_nothing(port) as client:
            await loop.sock_sendall(client, ASK_FOR_LARGE)
            assert await loop.sock_recv(client, 12) == b"HTTP/1.1 200"
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        await asyncio.to_thread(check, port)
    assert caplog.messages == []


async def test_a_silent_channel_is_not_an_idle_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "IDLE_S", IDLE_S)
    monkeypatch.setattr(server, "WRITE_S", IDLE_S)
    for name in ("STUCK_AFTER_S", "SUBSCRIBER_SILENCE_S"):
        monkeypatch.setattr(f"pgregent.common.adapters.peers.timers.{name}", 3600.0)
    key = derive_key("secret", "demo")
    received: list[PeerEvent] = []

    def has(payload: bytes) -> bool:
        return any(isinstance(e, PeerMessage) and e.payload == payload for e in received)

    agent = PeerChannel("n1", key, lambda event: None)
    gate = PeerChannel("gate", key, received.append, subscriber=True)
    async with served(node(primary()), agent.routes()) as port:
        await agent.start()
        await gate.start()
        try:
            agent.publish(b"first")
            gate.set_peers({"n1": (LOOPBACK, port)})
            await eventually("the first payload", lambda: has(b"first"))
            await asyncio.sleep(3 * IDLE_S)  # The time in which nothing must happen.
            agent.publish(b"last")
            await eventually("the last payload", lambda: has(b"last"))
            assert not [event for event in received if isinstance(event, PeerClosed)]
        finally:
            await gate.close()
            await agent.close()


ATTACK = """
import contextlib, select, socket, sys
address, count = ("127.0.0.1", int(sys.argv[1])), int(sys.argv[2])
idle = [socket.create_connection(address) for _ in range(count)]
slow = [socket.create_connection(address) for _ in range(count)]
for each in slow:
    each.sendall(b"GET / HTTP/1.1\\r\\nx: ")
print("ready", flush=True)
while not select.select([sys.stdin], [], [], 0.1)[0]:
    for each in slow:
        each.sendall(b"x")
print("open", flush=True)
"""


@contextlib.contextmanager
def attack(port: int, count: int) -> Iterator[subprocess.Popen[bytes]]:
    """`count` idle and as many dribbling clients, in a process of their own."""
    argv = [sys.executable, "-c", ATTACK, str(port), str(count)]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        try:
            yield child
        finally:
            child.kill()


def check(port: int) -> None:
    """A check on a connection of its own passes."""
    connection = http.client.HTTPConnection(LOOPBACK, port, timeout=LIMIT_S)
    try:
        connection.request("OPTIONS", "/primary")
        assert connection.getresponse().status == 200
    finally:
        connection.close()


async def test_400_idle_and_slow_clients_do_not_block_a_check(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(server, "IDLE_S", 3600.0)
    async with served(node(primary())) as port:
        with attack(port, 200) as child:
            assert child.stdin and child.stdout
            async with asyncio.timeout(LIMIT_S):
                assert await asyncio.to_thread(child.stdout.readline) == b"ready\n"
            for _ in range(10):
                await asyncio.to_thread(check, port)
            child.stdin.close()
            # All were open until the end: otherwise nothing was tested.
            async with asyncio.timeout(LIMIT_S):
                assert await asyncio.to_thread(child.stdout.readline) == b"open\n"
