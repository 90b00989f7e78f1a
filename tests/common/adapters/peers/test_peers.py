"""Tests the channel between agents over real sockets. Peers that have to die or freeze are real
processes."""

import asyncio
import base64
import contextlib
import hashlib
import json
import os
import re
import signal
import socket
import sys
import time
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import uvloop
from aiohttp import WSMsgType, web
from yarl import URL

from pgregent.common.adapters.peers import auth, dialing, timers
from pgregent.common.adapters.peers.channel import MAX_PAYLOAD_BYTES, PeerChannel
from pgregent.common.adapters.peers.websocket import PATH
from pgregent.common.ports.keyring import AgentKeys, Key, Keyring
from pgregent.common.ports.peers import (
    Evidence,
    PeerClosed,
    PeerConnected,
    PeerEvent,
    PeerMessage,
    SubscriberMessage,
)
from pgregent.core.errors import Bug, Refused
from tests.common.adapters.peers.peers_helpers import KEY, Node, open_sockets
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = pytest.mark.event_loops("asyncio", "uvloop")

OTHER_KEY = auth.derive_key("another secret", "demo")
ENDLESS = ("STUCK_AFTER_S", "HANDSHAKE_S", "STALLED_S", "PEER_SILENCE_S", "SUBSCRIBER_SILENCE_S")
"""The channel's timers that no test here runs into, unless it sets them."""


@pytest.fixture(autouse=True)
def quiet_links_stay(monkeypatch: pytest.MonkeyPatch) -> None:
    """These peers do not publish all the time. test_reconnect.py has those that do."""
    for name in ENDLESS:
        monkeypatch.setattr(timers, name, 3600.0)


@pytest.fixture
async def nodes() -> AsyncIterator[Callable[..., asyncio.Future[Node]]]:
    """Start nodes with it; it stops them all."""
    started: list[Node] = []

    async def start(name: str, key: Key = KEY, **options: bool) -> Node:
        node = Node(name, key, **options)
        started.append(node)
        return await node.start()

    yield start
    await asyncio.gather(*(node.stop() for node in started))


async def pair(nodes) -> tuple[Node, Node]:
    """Return n1 and n2, connected."""
    one, two = await nodes("n1"), await nodes("n2")
    one.know(n2=two.port)
    two.know(n1=one.port)
    await eventually("n1 and n2 connect", lambda: one.connected("n2") and two.connected("n1"))
    return one, two


class Child:
    """A peer in a process of its own, which publishes and reports its events as JSON lines."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process
        self.port = 0
        self.lines: list[dict[str, object]] = []
        self._reader = asyncio.create_task(self._read())

    @classmethod
    async def start(cls, name: str, peers: dict[str, int], **options: object) -> Child:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            *("-m", "tests.common.adapters.peers.test_peers"),
            cwd=Path(__file__).parents[4],
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        child = cls(process)
        config = {"name": name, "key": KEY.hex(), "peers": peers, "uvloop": True, **options}
        assert process.stdin
        process.stdin.write(json.dumps(config).encode() + b"\n")
        ready = await eventually(f"{name} starts", lambda: child.lines)
        child.port = int(ready[0]["port"])
        return child

    async def _read(self) -> None:
        assert self.process.stdout
        async for line in self.process.stdout:
            self.lines.append(json.loads(line))

    def signal(self, number: signal.Signals) -> None:
        os.kill(self.process.pid, number)

    async def stop(self) -> None:
        if self.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                self.process.kill()
        await self.process.wait()
        await self._reader


@pytest.fixture
async def children() -> AsyncIterator[Callable[..., asyncio.Future[Child]]]:
    started: list[Child] = []

    async def start(name: str, peers: dict[str, int], **options: object) -> Child:
        started.append(await Child.start(name, peers, **options))
        return started[-1]

    yield start
    for child in started:
        await child.stop()


async def child_main(config: dict) -> None:
    """Be a peer: publish each `interval_s`; stdout gets the port, then what was received."""

    def tell(event: PeerEvent) -> None:
        fact: dict[str, object] = {"event": type(event).__name__, "name": event.name}
        if isinstance(event, PeerMessage):
            fact["head"] = event.payload[:20].decode()
        if isinstance(event, PeerClosed):
            fact["evidence"] = event.evidence.name
        print(json.dumps(fact), flush=True)

    for name in ENDLESS:
        setattr(timers, name, 3600.0)
    node = Node(config["name"], bytes.fromhex(config["key"]))
    node.channel._links._on_event = (lambda _: None) if config.get("quiet") else tell
    node.know(**config["peers"])
    await node.start()
    print(json.dumps({"port": node.port, "pid": os.getpid()}), flush=True)
    for number in range(int(300 / config.get("interval_s", 0.1))):
        node.channel.publish(f"{number:<{config.get('size', 100)}}".encode())
        await asyncio.sleep(config.get("interval_s", 0.1))


# Broadcast


async def test_each_peer_receives_the_newest_state_of_the_other(nodes):
    one, two = await pair(nodes)
    before = time.monotonic()
    one.channel.publish(b"first")
    await eventually("n2 receives from n1", lambda: two.payloads("n1") == [b"first"])
    two.channel.publish(b"answer")
    await eventually("n1 receives from n2", lambda: one.payloads("n2") == [b"answer"])
    assert one.turns() == [PeerConnected("n2")]
    assert one.channel.reasons() == {}
    event = one.events[-1]
    assert isinstance(event, PeerMessage)
    assert before <= event.received_at <= one.times[-1]


async def test_a_skipped_peer_gets_only_the_next_payload(nodes):
    one, two = await pair(nodes)
    one.channel.publish(b"for others", skipped={"n2"})
    two.channel.publish(b"meanwhile")
    await eventually("n1 receives from n2", lambda: one.payloads("n2"))
    one.channel.publish(b"for all")
    await eventually("n2 receives from n1", lambda: two.payloads("n1"))
    assert two.payloads("n1") == [b"for all"]


async def test_a_new_connection_gets_the_newest_payload_only(nodes):
    one, two = await nodes("n1"), await nodes("n2")
    for text in (b"old", b"older", b"newest"):
        one.channel.publish(text)
    two.know(n1=one.port)
    one.know(n2=two.port)
    await eventually("n2 receives from n1", lambda: two.payloads("n1"))
    assert two.payloads("n1") == [b"newest"]


async def test_a_payload_up_to_the_limit_passes_and_above_it_is_a_bug(nodes):
    one, two = await pair(nodes)
    one.channel.publish(b"x" * MAX_PAYLOAD_BYTES)
    payloads = await eventually("the largest payload arrives", lambda: two.payloads("n1"))
    assert len(payloads[0]) == MAX_PAYLOAD_BYTES
    with pytest.raises(Bug, match="at most"):
        one.channel.publish(b"x" * (MAX_PAYLOAD_BYTES + 1))


async def test_a_clean_close_is_not_reported_as_a_crash(nodes):
    one, two = await pair(nodes)
    await two.channel.close()
    await eventually("n1 sees the end", one.closed)
    assert one.closed() == [("n2", Evidence.PEER_LEFT)]
    assert two.closed() == [("n1", Evidence.LOCAL)]


async def test_a_subscriber_receives_all_and_is_not_a_peer(nodes):
    one, two = await pair(nodes)
    gate = await nodes("gate-1", subscriber=True)
    gate.know(n1=one.port, n2=two.port)
    one.channel.publish(b"from n1")
    two.channel.publish(b"from n2")
    await eventually(
        "the gate receives from both", lambda: gate.payloads("n1") and gate.payloads("n2")
    )
    assert [e for e in one.turns() + two.turns() if e.name == "gate-1"] == []
    again = await nodes("gate-1", subscriber=True)
    again.know(n1=one.port)
    await eventually("the gate's successor receives from n1", lambda: again.payloads("n1"))
    with pytest.raises(Bug, match="does not publish"):
        gate.channel.publish(b"x")


class WithoutQuery:
    """Builds URLs as release 0.7 does."""

    @staticmethod
    def build(**parts: Any) -> URL:
        return URL.build(**parts).with_query(None)


async def test_only_a_watcher_of_the_previous_release_gets_a_payload_again(nodes, monkeypatch):
    agent = await nodes("n1")
    watchers = [await nodes(name, subscriber=True) for name in ("new", "old")]
    for watcher in watchers:
        watcher.know(n1=agent.port)
        await eventually("it connects", lambda watcher=watcher: watcher.connected("n1"))
        monkeypatch.setattr(dialing, "URL", WithoutQuery)
    new, old = watchers
    agent.channel.publish(b"one")
    await eventually("the payload is repeated", lambda: old.payloads("n1") == [b"one"] * 2)
    assert new.payloads("n1") == [b"one"]


@pytest.mark.parametrize("role", ["peer", "subscriber"])
async def test_a_silent_connection_is_reopened(nodes, monkeypatch, role):
    monkeypatch.setattr(timers, f"{role.upper()}_SILENCE_S", 0.3)
    two = await nodes("n2")
    two.know(n1=1)
    one = await nodes("n1", subscriber=role == "subscriber")
    one.know(n2=two.port)
    await eventually("n1 dials again", lambda: len(one.turns()) >= 3)
    assert [type(e) for e in one.turns()][:3] == [PeerConnected, PeerClosed, PeerConnected]
    assert one.closed()[0] in (("n2", Evidence.TIMEOUT), ("n2", Evidence.PEER_LEFT))


# Membership


async def test_peers_leave_return_and_move(nodes):
    one, two = await pair(nodes)
    two.know()
    await eventually("n1 has left", lambda: one.closed() and two.closed())
    assert two.closed() == [("n1", Evidence.LOCAL)]
    assert one.closed() == [("n2", Evidence.PEER_LEFT)]
    await eventually("n1 reports the reason", lambda: "not a member" in one.channel.reasons()["n2"])
    two.know(n1=one.port)
    await eventually("n1 has returned", lambda: one.connected("n2") and two.connected("n1"))

    moved = await nodes("n2")
    moved.know(n1=one.port)
    one.know(n2=moved.port)
    await eventually(
        "n1 dials the new address", lambda: moved.connected("n1") and one.connected("n2")
    )
    assert one.closed()[1:] == [("n2", Evidence.LOCAL)]


async def test_an_address_that_leads_to_another_node_is_refused(nodes):
    one, three = await nodes("n1"), await nodes("n3")
    three.know(n1=one.port)
    one.know(n2=three.port)
    reason = await eventually(
        "n1 reports the reason", lambda: "this is n3" in one.channel.reasons()["n2"]
    )
    assert reason
    assert one.events == [] == three.events


async def test_the_larger_name_never_dials_and_is_refused_if_it_does(nodes):
    two = await nodes("n2")
    two.know(n1=1, n3=1)
    await expect_refusal(
        two, auth.Hello(name="n3", to="n2", role=auth.Role.PEER), "n2 connects to n3"
    )
    assert "has not connected to n2 yet" in two.channel.reasons()["n1"]


async def test_redialing_is_paced(nodes):
    accepted = 0

    async def hang_up(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal accepted
        accepted += 1
        writer.close()

    server = await asyncio.start_server(hang_up, "127.0.0.1", 0)
    async with server:
        one = await nodes("n1")
        start = time.monotonic()
        one.know(n2=server.sockets[0].getsockname()[1])
        # aiohttp's client connects twice where the server hangs up before it answers.
        await eventually("n1 dials again", lambda: accepted >= 10)
        elapsed_s = time.monotonic() - start
    assert elapsed_s >= 4 * timers.RETRY_S[0]
    assert "could not connect" in one.channel.reasons()["n2"]


async def test_the_newer_of_two_connections_of_one_name_wins(nodes):
    two = await nodes("n2")
    two.know(n1=1)
    async with raw_peer(two, "n1") as (first, _, _):
        await eventually("the first connects", lambda: two.connected("n1"))
        async with raw_peer(two, "n1") as (_, sealer, send):
            message = await first.receive(LIMIT_S)
            assert message.type is WSMsgType.CLOSE
            await send(sealer.sign(b"from the newer"))
            await eventually(
                "the payload arrives", lambda: two.payloads("n1") == [b"from the newer"]
            )
            assert [type(e) for e in two.turns()] == [PeerConnected, PeerClosed, PeerConnected]
            assert two.closed() == [("n1", Evidence.LOCAL)]


# Authentication


@contextlib.asynccontextmanager
async def raw_peer(node: Node, name: str, key: bytes = KEY, role: auth.Role = auth.Role.PEER):
    """Dial `node` frame by frame; yield the WebSocket, its Sealer and its send function."""
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(
            f"http://127.0.0.1:{node.port}{PATH}", autoping=False, autoclose=False
        ) as ws,
    ):
        challenge = (await ws.receive(LIMIT_S)).data
        hello = auth.make_hello(key, auth.Hello(name=name, to=node.name, role=role), challenge)
        await ws.send_bytes(hello)
        auth.check_welcome(key, challenge, hello, (await ws.receive(LIMIT_S)).data)
        sealer, _ = auth.dialer_session(key, challenge, hello)
        yield ws, sealer, ws.send_bytes


async def expect_refusal(node: Node, claim: auth.Hello, why: str, key: bytes = KEY) -> None:
    async with aiohttp.ClientSession() as session:
        url = f"http://127.0.0.1:{node.port}{PATH}"
        async with session.ws_connect(url, autoclose=False) as ws:
            challenge = (await ws.receive(LIMIT_S)).data
            await ws.send_bytes(auth.make_hello(key, claim, challenge))
            answer = await ws.receive(LIMIT_S)
            assert answer.type is WSMsgType.CLOSE, answer
            assert why in answer.extra
    assert node.events == []


async def test_a_dialer_without_the_key_is_refused_by_the_acceptor(nodes):
    two = await nodes("n2")
    two.know(n1=1)
    claim = auth.Hello(name="n1", to="n2", role=auth.Role.PEER)
    await expect_refusal(two, claim, "wrong key", OTHER_KEY)
    assert "wrong key" in two.channel.reasons()["n1"]
    await expect_refusal(
        two, auth.Hello(name="n0", to="n2", role=auth.Role.PEER), "n0 is not a member"
    )


async def test_both_sides_report_that_the_keys_differ(nodes):
    one, two = await nodes("n1", OTHER_KEY), await nodes("n2")
    two.know(n1=one.port)
    one.know(n2=two.port)
    await eventually("n1 reports the reason", lambda: "wrong key" in one.channel.reasons()["n2"])
    await eventually("n2 reports the reason", lambda: "wrong key" in two.channel.reasons()["n1"])
    assert one.events == [] == two.events


@pytest.mark.parametrize("welcome", ["garbage", "other key", "reflected"])
async def test_an_impostor_of_the_acceptor_is_refused_by_the_dialer(nodes, welcome):
    received: list[bytes] = []

    async def impostor(request: web.Request) -> web.WebSocketResponse:
        ws = web.WebSocketResponse(compress=False)
        await ws.prepare(request)
        challenge = auth.make_challenge()
        await ws.send_bytes(challenge)
        hello = (await ws.receive(LIMIT_S)).data
        answers = {
            "garbage": bytes(32),
            "other key": auth.make_welcome(OTHER_KEY, challenge, hello),
            "reflected": hello[: auth.MAC_BYTES],
        }
        await ws.send_bytes(answers[welcome])
        async for message in ws:
            received.append(message.data)
        return ws

    app = web.Application()
    app.add_routes([web.get(PATH, impostor)])
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        one = await nodes("n1")
        one.channel.publish(b"for n2 only")
        one.know(n2=runner.addresses[0][1])
        await eventually(
            "n1 reports the reason",
            lambda: "does not hold the cluster's key" in one.channel.reasons()["n2"],
        )
        assert one.events == []
        assert received == []
    finally:
        await one.stop()
        await runner.cleanup()


async def test_a_server_that_is_not_ours_is_named_as_such(nodes):
    async def redirect(_: web.Request) -> web.Response:
        raise web.HTTPFound("/elsewhere")

    visited: list[str] = []

    async def elsewhere(request: web.Request) -> web.Response:
        visited.append(request.path)
        return web.Response()

    app = web.Application()
    app.add_routes([web.get(PATH, redirect), web.get("/elsewhere", elsewhere)])
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        one = await nodes("n1")
        one.know(n2=runner.addresses[0][1])
        await eventually("n1 reports the reason", lambda: "redirect" in one.channel.reasons()["n2"])
        assert visited == []
    finally:
        await runner.cleanup()


async def test_a_server_that_upgrades_and_hangs_up_is_dialed_again(nodes):
    accepted = 0

    async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal accepted
        accepted += 1
        request = (await reader.readuntil(b"\r\n\r\n")).decode()
        nonce = re.search(r"Sec-WebSocket-Key: (\S+)", request, re.IGNORECASE)
        assert nonce
        magic = nonce[1] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
        accept = base64.b64encode(hashlib.sha1(magic.encode()).digest()).decode()
        head = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: upgrade"
        writer.write(f"{head}\r\nSec-WebSocket-Accept: {accept}\r\n\r\n".encode())
        writer.close()

    server = await asyncio.start_server(hang_up, "127.0.0.1", 0)
    async with server:
        one = await nodes("n1")
        one.know(n2=server.sockets[0].getsockname()[1])
        await eventually("n1 dials again", lambda: accepted >= 3)
        assert "closed the connection" in one.channel.reasons()["n2"]
        assert one.events == []


@pytest.mark.parametrize("host", ["bad host", "", "a" * 300, "256.256.256.256", "127.1"])
async def test_an_unusable_host_is_a_reason_and_can_be_corrected(nodes, host):
    one, two = await nodes("n1"), await nodes("n2")
    two.know(n1=one.port)
    one.channel.set_peers({"n2": (host, two.port)})
    await eventually(
        "n1 reports the reason", lambda: "could not connect" in one.channel.reasons()["n2"]
    )
    one.channel.set_peers({"n2": ("localhost", two.port)})
    await eventually("n1 dials by name", lambda: one.connected("n2") and two.connected("n1"))


def test_a_hello_is_bound_to_nonce_names_role_and_versions():
    challenge = auth.make_challenge()
    claim = auth.Hello(name="n1", to="n2", role=auth.Role.PEER)
    hello = auth.make_hello(KEY, claim, challenge)
    assert auth.check_hello(KEY, challenge, hello) == claim
    with pytest.raises(Refused, match="wrong key"):
        auth.check_hello(KEY, auth.make_challenge(), hello)
    for old, new in ((b'"n1"', b'"n3"'), (b'"n2"', b'"n3"'), (b'"peer"', b'"subscriber"')):
        with pytest.raises(Refused, match="wrong key"):
            auth.check_hello(KEY, challenge, hello.replace(old, new))
    for position in range(len(hello)):
        tampered = bytearray(hello)
        tampered[position] ^= 1
        with pytest.raises(Refused, match="wrong key"):
            auth.check_hello(KEY, challenge, bytes(tampered))


def test_keys_differ_by_secret_scope_and_direction():
    assert auth.derive_key("s", "a") != auth.derive_key("s", "b")
    assert auth.derive_key("s", "a") != auth.derive_key("t", "a")
    challenge = auth.make_challenge()
    hello = auth.make_hello(KEY, auth.Hello(name="n1", to="n2", role=auth.Role.PEER), challenge)
    dial_seal, dial_open = auth.dialer_session(KEY, challenge, hello)
    accept_seal, accept_open = auth.acceptor_session(KEY, challenge, hello)
    assert accept_open.verify(dial_seal.sign(b"up")) == b"up"
    assert dial_open.verify(accept_seal.sign(b"down")) == b"down"
    with pytest.raises(Refused, match="forged"):
        dial_open.verify(dial_seal.sign(b"reflected"))


def test_versions_that_do_not_overlap_are_refused():
    challenge = json.loads(auth.make_challenge())
    claim = auth.Hello(name="n1", to="n2", role=auth.Role.PEER)
    later = json.dumps({**challenge, "version": 3, "min_version": 1}).encode()
    assert auth.make_hello(KEY, claim, later)
    too_new = json.dumps({**challenge, "version": 3, "min_version": 2}).encode()
    with pytest.raises(Refused, match="versions 2 to 3"):
        auth.make_hello(KEY, claim, too_new)
    for junk in (b"[]", b"\xff", b"{}", b'{"version": "1", "min_version": 1}', b"[" * 2000):
        with pytest.raises(Refused, match="not a pgregent agent"):
            auth.make_hello(KEY, claim, junk)
    with pytest.raises(Refused, match="too long"):
        auth.make_hello(KEY, claim, b"[" * 100_000)


@pytest.mark.parametrize("frame", ["text", "ping", "too large", "unsealed"])
async def test_an_authenticated_peer_that_breaks_the_protocol_is_closed(nodes, frame):
    two = await nodes("n2")
    two.know(n1=1)
    async with raw_peer(two, "n1") as (ws, sealer, send):
        match frame:
            case "text":
                await ws.send_str("hello")
            case "ping":
                await ws.ping()
            case "too large":
                await send(sealer.sign(bytes(MAX_PAYLOAD_BYTES + 1)))
            case _:
                await send(b"x" * 100)
        assert (await ws.receive(LIMIT_S)).type is WSMsgType.CLOSE
    assert two.payloads("n1") == []
    assert two.closed() == [("n1", Evidence.LOCAL)]


async def test_a_subscriber_reports_only_to_the_agents_that_it_names(nodes):
    one, two = await nodes("n1"), await nodes("n2")
    watcher = await nodes("pooler", subscriber=True)
    watcher.channel.report(b"before any connection", {"n1", "n2"})
    watcher.know(n1=one.port, n2=two.port)
    await eventually("both are connected", lambda: len(watcher.turns()) == 2)
    for node in (one, two):
        watcher.channel.report(node.name.encode(), {node.name})
        await eventually("the report arrives", lambda node=node: node.events)
        assert node.events == [SubscriberMessage("pooler", node.name.encode(), True)]


class Proxy:
    """A man in the middle: passes bytes on, and can alter or repeat what it passes."""

    def __init__(self, port: int) -> None:
        self._target = port
        self.attack: tuple[str, str] | None = None
        self.attacks = 0
        self._writers: list[asyncio.StreamWriter] = []

    async def start(self) -> Proxy:
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.port = self._server.sockets[0].getsockname()[1]
        return self

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        there_reader, there_writer = await asyncio.open_connection("127.0.0.1", self._target)
        self._writers += [writer, there_writer]
        await asyncio.gather(
            self._pass("up", reader, there_writer), self._pass("down", there_reader, writer)
        )

    async def _pass(
        self, way: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with contextlib.suppress(ConnectionError):
            while chunk := await reader.read(65536):
                writer.write(self._altered(way, chunk))
                await writer.drain()
        writer.close()

    def _altered(self, way: str, chunk: bytes) -> bytes:
        if self.attack is None or self.attack[0] != way:
            return chunk
        _, kind = self.attack
        self.attack = None
        self.attacks += 1
        return chunk + chunk if kind == "replay" else chunk[:-1] + bytes([chunk[-1] ^ 1])

    async def stop(self) -> None:
        self._server.close()
        for writer in self._writers:
            writer.close()


@pytest.mark.parametrize("kind", ["replay", "tamper"])
@pytest.mark.parametrize("way", ["up", "down"])
async def test_a_man_in_the_middle_is_noticed(nodes, way, kind):
    one, two = await nodes("n1"), await nodes("n2")
    proxy = await Proxy(two.port).start()
    try:
        one.know(n2=proxy.port)
        two.know(n1=one.port)
        await eventually("they connect", lambda: one.connected("n2") and two.connected("n1"))
        sender, victim = (one, two) if way == "up" else (two, one)
        sender.channel.publish(b"good")
        await eventually("a good frame passes", lambda: victim.payloads(sender.name) == [b"good"])
        proxy.attack = (way, kind)
        sender.channel.publish(b"bad")
        await eventually("the victim closes", victim.closed)
        assert proxy.attacks == 1
        assert victim.closed() == [(sender.name, Evidence.LOCAL)]
        ended = victim.events[[isinstance(e, PeerClosed) for e in victim.events].index(True)]
        assert isinstance(ended, PeerClosed)
        assert "forged, replayed" in ended.reason
        # The replayed frame was good once; the tampered one never is, until a new connection.
        before = victim.events[: victim.events.index(ended)]
        expected = [b"good", b"bad"] if kind == "replay" else [b"good"]
        assert [e.payload for e in before if isinstance(e, PeerMessage)] == expected
        await eventually("they connect again", lambda: victim.connected(sender.name))
    finally:
        await one.stop()
        await two.stop()
        await proxy.stop()


# Unauthenticated clients


async def test_an_unauthenticated_client_gets_one_frame_and_a_limited_time(nodes, monkeypatch):
    two = await nodes("n2")
    url = f"http://127.0.0.1:{two.port}{PATH}"
    async with aiohttp.ClientSession() as session:
        async with session.ws_connect(url, autoclose=False) as ws:
            await ws.receive(LIMIT_S)
            await ws.send_bytes(b"x")
            await ws.send_bytes(b"y")
            assert (await ws.receive(LIMIT_S)).type is WSMsgType.CLOSE
        monkeypatch.setattr(timers, "HANDSHAKE_S", 0.3)
        start = time.monotonic()
        async with session.ws_connect(url, autoclose=False) as ws:
            await ws.receive(LIMIT_S)
            assert (await ws.receive(LIMIT_S)).type is WSMsgType.CLOSE
        assert time.monotonic() - start > 0.9 * timers.HANDSHAKE_S
        response = await session.get(url)
        assert response.status == 400
    assert two.events == []


async def test_a_flood_of_idle_connections_delays_nobody(nodes):
    two = await nodes("n2")
    url = f"http://127.0.0.1:{two.port}{PATH}"
    sockets = [socket.create_connection(("127.0.0.1", two.port)) for _ in range(100)]
    try:
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:
            idle = await asyncio.gather(
                *(session.ws_connect(url, autoclose=False) for _ in range(200)),
                return_exceptions=True,
            )
            unauthenticated = two.channel._acceptor._unauthenticated
            one = await nodes("n1")
            two.know(n1=one.port)
            one.know(n2=two.port)
            await eventually("a peer connects", lambda: one.connected("n2") and two.connected("n1"))
            assert unauthenticated, "the peer had to wait for the end of the idle ones"
            for ws in idle:
                if isinstance(ws, aiohttp.ClientWebSocketResponse):
                    await ws.close()
    finally:
        for connection in sockets:
            connection.close()


# Death and frost


@pytest.mark.parametrize("child_name", ["n1", "n3"])
@pytest.mark.slow
async def test_a_killed_process_is_noticed_by_its_reset(nodes, children, child_name):
    """The kernel's reset is the evidence, not a timeout."""
    two = await nodes("n2")
    for _ in range(3):
        two.events.clear()
        two.know(**{child_name: 1})
        child = await children(child_name, {"n2": two.port})
        two.know(**{child_name: child.port})
        await eventually("they talk", lambda: two.payloads(child_name))
        child.signal(signal.SIGKILL)
        await eventually("the death is noticed", two.closed)
        assert two.closed() == [(child_name, Evidence.PEER_CLOSED)]
        await child.stop()


def resident_bytes() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


@pytest.mark.parametrize("child_name", ["n1", "n3"])
async def test_a_frozen_process_costs_nothing_and_resumes(nodes, children, child_name):
    two = await nodes("n2")
    two.know(**{child_name: 1})
    child = await children(child_name, {"n2": two.port}, interval_s=0.02)
    two.know(**{child_name: child.port})
    await eventually("they talk", lambda: two.payloads(child_name))
    child.signal(signal.SIGSTOP)
    before, received = resident_bytes(), len(child.lines)
    for published in range(1, 101):
        two.channel.publish(f"{published:<200000}".encode())
        await asyncio.sleep(0.005)
    assert two.closed() == []
    assert resident_bytes() - before < 8 * 1024 * 1024
    frozen_count = len(two.payloads(child_name))
    child.signal(signal.SIGCONT)
    last = f"{published:<20}"
    await eventually("the newest arrives at the child", lambda: child.lines[-1].get("head") == last)
    await eventually(
        "the child's payloads arrive again", lambda: len(two.payloads(child_name)) > frozen_count
    )
    assert len(child.lines) - received < 20, "older payloads were kept for the frozen peer"
    assert two.closed() == []


@pytest.mark.slow
async def test_a_peer_that_stays_frozen_is_closed_in_the_end(nodes, children, monkeypatch):
    monkeypatch.setattr(timers, "STALLED_S", 0.5)
    two = await nodes("n2")
    two.know(n3=1)
    child = await children("n3", {"n2": two.port}, interval_s=0.02)
    two.know(n3=child.port)
    await eventually("they talk", lambda: two.payloads("n3"))
    child.signal(signal.SIGSTOP)
    start = time.monotonic()

    def ended() -> bool:
        two.channel.publish(bytes(100_000))
        return bool(two.closed())

    await eventually("the connection is closed", ended, every=0.002)
    assert time.monotonic() - start > 0.5
    assert two.closed() == [("n3", Evidence.TIMEOUT)]
    await eventually("n2 dials again", lambda: "no answer within" in two.channel.reasons()["n3"])
    child.signal(signal.SIGCONT)
    await eventually("they talk again", lambda: two.connected("n3"))


async def test_closing_ends_and_leaves_nothing_though_a_peer_is_frozen(nodes, children):
    before = open_sockets()
    two = await nodes("n2")
    two.know(n3=1)
    child = await children("n3", {"n2": two.port}, quiet=True)
    two.know(n3=child.port)
    await eventually("they talk", lambda: two.payloads("n3"))
    child.signal(signal.SIGSTOP)
    for _ in range(30):
        two.channel.publish(bytes(MAX_PAYLOAD_BYTES))
        await asyncio.sleep(0.02)
    async with asyncio.timeout(LIMIT_S):
        await two.stop()
    assert two.closed() == [("n3", Evidence.LOCAL)]
    await child.stop()
    await eventually("no socket is left", lambda: open_sockets() <= before)


async def test_ended_connections_leave_no_file_descriptor(nodes):
    two = await nodes("n2")
    two.know(n1=1)
    before = open_sockets()
    for _ in range(20):
        async with raw_peer(two, "n1"):
            pass
        with pytest.raises(aiohttp.ClientError):
            async with raw_peer(two, "n1") as (ws, _, send):
                await send(b"forged")
                await ws.receive(LIMIT_S)
                raise aiohttp.ClientError
    await eventually("every socket is closed", lambda: open_sockets() <= before)


# A new replication password, and so another key, reaches one member after another.


def ring(key: bytes = KEY, of_file: bytes | None = None) -> Keyring:
    return Keyring(AgentKeys.weak(key), lambda: of_file and AgentKeys.weak(of_file))


@pytest.mark.parametrize("first", ["n1", "n2"])
async def test_a_member_with_a_new_key_is_still_understood(nodes, first: str) -> None:
    rings = {"n1": ring(), "n2": ring()}
    rings[first].renew(AgentKeys.weak(OTHER_KEY))
    one, two = await nodes("n1", rings["n1"]), await nodes("n2", rings["n2"])
    one.know(n2=two.port)
    two.know(n1=one.port)
    await eventually("they connect", lambda: one.connected("n2") and two.connected("n1"))


@pytest.mark.parametrize("learns", ["n1", "n2"])
async def test_a_member_learns_the_key_that_its_file_has_already(nodes, learns: str) -> None:
    """The other member was restarted, and knows only that key."""
    keys = {"n1": OTHER_KEY, "n2": OTHER_KEY, learns: ring(KEY, of_file=OTHER_KEY)}
    one, two = await nodes("n1", keys["n1"]), await nodes("n2", keys["n2"])
    one.know(n2=two.port)
    two.know(n1=one.port)
    await eventually("they connect", lambda: one.connected("n2") and two.connected("n1"))


def test_an_earlier_key_is_accepted_for_a_day(monkeypatch: pytest.MonkeyPatch) -> None:
    keys, at = ring(), time.monotonic()
    keys.renew(AgentKeys.weak(OTHER_KEY))
    keys.agree(keys.own)
    assert keys.accepted() == (OTHER_KEY, KEY)
    monkeypatch.setattr("pgregent.common.ports.keyring.time.monotonic", lambda: at + 86500)
    assert keys.accepted() == (OTHER_KEY,)


STRONG = AgentKeys(member=OTHER_KEY, watcher=KEY)


def upgraded(agreed: AgentKeys) -> Keyring:
    return Keyring(STRONG, lambda: None, agreed)


async def test_a_watchers_key_does_not_speak_for_a_member(nodes) -> None:
    agent = await nodes("n2", upgraded(STRONG))
    agent.know(n1=1)
    claimant = await nodes("n1", KEY)
    claimant.know(n2=agent.port)
    await eventually("it is refused", lambda: "wrong key" in claimant.channel.reasons()["n2"])
    for name, key in (("watcher", KEY), ("agent n1", OTHER_KEY)):
        subscriber = await nodes(name, key, subscriber=True)
        subscriber.know(n2=agent.port)
        await eventually("it connects", partial(subscriber.connected, "n2"))
        subscriber.channel.report(b"report", ["n2"])
    await eventually("both report", lambda: len(agent.events) == 2)
    assert {(e.name, e.has_member_key) for e in agent.events} == {
        ("watcher", False),
        ("agent n1", True),
    }


@pytest.mark.parametrize("has_dialer_agreed", [True, False])
async def test_a_connection_is_replaced_before_its_key_is_revoked(
    nodes, has_dialer_agreed: bool
) -> None:
    rings = {name: upgraded(AgentKeys.weak(KEY)) for name in ("n1", "n2")}
    one, two = await nodes("n1", rings["n1"]), await nodes("n2", rings["n2"])
    one.know(n2=two.port)
    two.know(n1=one.port)

    def key_in_use() -> bytes | None:
        for node in (one, two):
            node.channel.publish(str(time.monotonic()).encode())
        return next((link.key for link in two.channel._links), None)

    await eventually("they connect", lambda: key_in_use() == KEY)
    rings["n2"].agree(STRONG)
    if has_dialer_agreed:
        rings["n1"].agree(STRONG)
    else:
        rings["n1"].proved_by = frozenset({"n2"})
    await eventually("it is replaced", lambda: key_in_use() == OTHER_KEY)
    assert {evidence for _, evidence in two.closed()} == {Evidence.LOCAL}


async def test_a_connection_with_a_revoked_key_ends(nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pgregent.common.adapters.peers.timers.REVOKED_S", 0.0)
    monkeypatch.setattr("pgregent.common.adapters.peers.timers.STALLED_S", 0.05)
    keyring = upgraded(AgentKeys.weak(KEY))
    claimant, agent = await nodes("n1", KEY), await nodes("n2", keyring)
    claimant.know(n2=agent.port)
    agent.know(n1=claimant.port)
    await eventually("they connect", lambda: agent.connected("n1"))
    keyring.agree(STRONG)

    def is_refused() -> bool:
        claimant.channel.publish(str(time.monotonic()).encode())
        return "revoked" in agent.channel.reasons().get("n1", "")

    await eventually("it ends", is_refused)


async def test_a_peer_that_hangs_up_before_the_answer(caplog: pytest.LogCaptureFixture) -> None:
    """As a peer does that has timed out waiting for a frozen agent."""
    ended: asyncio.Queue[None] = asyncio.Queue()

    @web.middleware
    async def late(request: web.Request, handler) -> web.StreamResponse:
        await eventually("the peer hangs up", lambda: request.transport is None)
        try:
            return await handler(request)
        finally:
            ended.put_nowait(None)

    accepting = PeerChannel("n2", KEY, lambda _: None)
    app = web.Application(middlewares=[late])
    app.add_routes(accepting.routes())
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    await accepting.start()
    try:
        with socket.create_connection(runner.addresses[0]) as peer:
            peer.sendall(
                f"GET {PATH} HTTP/1.1\r\nHost: n2\r\nUpgrade: websocket\r\nConnection: upgrade\r\n"
                f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}==\r\n\r\n".encode()
            )
        async with asyncio.timeout(LIMIT_S):
            await ended.get()
    finally:
        await accepting.close()
        await runner.cleanup()
    assert not [record for record in caplog.records if record.exc_info]


if __name__ == "__main__":
    settings = json.loads(sys.stdin.readline())
    (uvloop.run if settings["uvloop"] else asyncio.run)(child_main(settings))
