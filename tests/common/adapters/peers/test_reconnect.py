"""Tests how the peer channel, the probe and the DCS clients reconnect after real network faults,
and on links with a long delay."""

import asyncio
import os
import signal
import socket
import struct
import sys
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from pgregent.common.adapters import round_trips
from pgregent.common.adapters.dcs import network
from pgregent.common.adapters.peers import auth, timers, websocket
from pgregent.common.ports.dcs import CasDone
from pgregent.common.ports.peers import Evidence
from pgregent.common.ports.postgres import Answer
from pgregent.common.ports.time_limits import FACTOR_VARIABLE
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.probe import probe
from tests.common.adapters.dcs.dcs_faults import read_when_back
from tests.common.adapters.dcs.dcs_helpers import next_of
from tests.common.adapters.dcs.etcd import dcs_etcd_helpers as etcd
from tests.common.adapters.dcs.zookeeper import dcs_zookeeper_helpers as zookeeper
from tests.common.adapters.peers import beating_peer
from tests.common.adapters.peers.peers_helpers import KEY, Node, open_sockets
from tests.rigs import releases
from tests.rigs.chaos import net as namespaces
from tests.rigs.chaos.net import Net
from tests.rigs.dcs import etcd_servers, zookeeper_servers
from tests.rigs.waiting import eventually

PORT = 8008
BLACKOUT_S = 3.6
"""TCP retransmits after about 3.2 s, and then not before 6.4 s."""
SOON_S = 1.5
"""The promised 0.5 s, and time for a busy machine."""


@pytest.fixture(autouse=True)
def no_known_round_trips(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(round_trips, "_members", {})


@pytest.fixture
def net() -> Iterator[Net]:
    """Two hosts; the test runs on `here`."""
    with Net() as net:
        net.add("there", 2)
        namespaces.enter(net.add("here", 1))
        try:
            yield net
        finally:
            namespaces.leave()


@contextmanager
def there(net: Net) -> Iterator[str]:
    """Open sockets on the other host, whose address this yields."""
    namespaces.enter(net.hosts["there"])
    try:
        yield net.hosts["there"].address
    finally:
        namespaces.enter(net.hosts["here"])


async def black_out(net: Net) -> float:
    """Drop all packets between the hosts for a while; return when that ended."""
    net.split(["here"], ["there"])
    await asyncio.sleep(BLACKOUT_S)
    net.mend()
    return time.monotonic()


# --- peers ---


class Beating:
    """A process of beating_peer.py, and what it has printed."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process
        self.beats: dict[str, list[float]] = {}
        self.evidence: list[str] = []
        self.reader = asyncio.create_task(self._read())

    async def _read(self) -> None:
        assert self.process.stdout
        async for line in self.process.stdout:
            _, peer, what = line.decode().split()
            if what[0].isdigit():
                self.beats.setdefault(peer, []).append(float(what))
            else:
                self.evidence.append(what)

    def has_heard(self, *peers: str, since: float = 0.0) -> bool:
        return all(self.beats.get(peer, [0.0])[-1] > since for peer in peers)


@asynccontextmanager
async def beating(
    net: Net, name: str, places: dict[str, tuple[str, int]], source: Path | None = None
) -> AsyncGenerator[Beating]:
    host, port = places[name]
    peers = (f"{n}={net.hosts[h].address}:{p}" for n, (h, p) in places.items() if h != host)
    process = await asyncio.create_subprocess_exec(
        *(*net.hosts[host].prefix, sys.executable, "-P", beating_peer.__file__),
        *(name, net.hosts[host].address, str(port), *peers),
        stdout=asyncio.subprocess.PIPE,
        env={**os.environ, **({"PYTHONPATH": str(source)} if source else {})},
    )
    peer = Beating(process)
    try:
        yield peer
    finally:
        process.send_signal(signal.SIGKILL)
        await process.wait()
        await peer.reader


@pytest.mark.needs("root", "namespaces", "git")
@pytest.mark.timing
async def test_peers_and_the_gate_are_heard_soon_after_a_blackout(net: Net) -> None:
    places = {"gate": ("here", 1), "n1": ("here", 2), "n2": ("there", 3), "n3": ("there", 4)}
    earlier = releases.source_of(releases.PREVIOUS)
    async with (
        beating(net, "gate", places) as gate,
        beating(net, "n1", places) as one,
        beating(net, "n2", places) as two,
        beating(net, "n3", places, earlier) as three,
    ):

        def all_heard(since: float = 0.0) -> bool:
            here = all(peer.has_heard("n2", "n3", since=since) for peer in (gate, one))
            return here and all(peer.has_heard("n1", since=since) for peer in (two, three))

        await eventually("all are connected", all_heard)
        ended = await black_out(net)
        await eventually(
            "all are heard again", lambda: all_heard(ended), timeout=SOON_S, every=0.01
        )
        await eventually("the old connections are closed", lambda: all_heard(ended + 1.0))
        for peer in (gate, one, two, three):
            assert not {"PEER_CLOSED", "PEER_LEFT"} & set(peer.evidence)
            assert all(beats == sorted(beats) for beats in peer.beats.values())


class Accepted:
    """A connection on which the test plays the acceptor, after the dialer's hello."""

    def __init__(
        self, request: web.Request, ws: web.WebSocketResponse, challenge: bytes, hello: bytes
    ) -> None:
        self.request, self.ws = request, ws
        self._welcome = auth.make_welcome(KEY, challenge, hello)
        self._signer, _ = auth.acceptor_session(KEY, challenge, hello)
        self.ended = False

    async def welcome(self, payload: bytes) -> None:
        await self.ws.send_bytes(self._welcome)
        await self.ws.send_bytes(self._signer.sign(payload))

    def reset(self) -> None:
        assert self.request.transport
        connection = self.request.transport.get_extra_info("socket")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.request.transport.abort()


@pytest.fixture
async def dialer(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[tuple[Node, list[Accepted]]]:
    """n1, and its connections to a peer that answers hellos only when the test says so. No time
    limit ends a connection, so only redialing can open another."""
    for name in ("CONNECT_S", "HANDSHAKE_S", "PEER_SILENCE_S"):
        monkeypatch.setattr(timers, name, 3600.0)
    accepted: list[Accepted] = []

    async def accept(request: web.Request) -> web.WebSocketResponse:
        ws, challenge = web.WebSocketResponse(compress=False), auth.make_challenge()
        await ws.prepare(request)
        await ws.send_bytes(challenge)
        if isinstance(hello := (await ws.receive()).data, bytes):
            accepted.append(one := Accepted(request, ws, challenge, hello))
            async for _ in ws:
                pass
            one.ended = True
        return ws

    app = web.Application()
    app.add_routes([web.get(websocket.PATH, accept)])
    async with TestServer(app) as server:
        node = await Node("n1").start()
        node.know(n2=server.port or 0)
        yield node, accepted
        await node.stop()


async def test_a_reset_that_overtakes_the_welcome_is_no_crash(
    dialer: tuple[Node, list[Accepted]],
) -> None:
    node, accepted = dialer
    await eventually("n1 dials", lambda: accepted)
    await accepted[0].welcome(b"old")
    await eventually("n1 dials again after a silence", lambda: accepted[1:])
    accepted[0].reset()
    await eventually("n1 sees the reset", node.closed)
    assert node.closed() == [("n2", Evidence.LOCAL)]


async def test_a_reset_after_a_long_silence_is_no_crash(
    dialer: tuple[Node, list[Accepted]],
) -> None:
    """The peer has given up on the connection a moment before this agent would."""
    node, accepted = dialer
    await eventually("n1 dials", lambda: accepted)
    await accepted[0].welcome(b"last")
    await eventually("n1 is connected", lambda: node.payloads("n2"))
    (link,) = node.channel._links
    link.received_at -= timers.PEER_SILENCE_S - 1
    accepted[0].reset()
    await eventually("n1 sees the reset", node.closed)
    assert node.closed()[0][1] is not Evidence.PEER_CLOSED


async def test_a_late_welcome_delivers_nothing_and_is_not_hung_up_on(
    dialer: tuple[Node, list[Accepted]],
) -> None:
    """The peer may have kept that connection, and would take its end for a crash."""
    node, accepted = dialer
    await eventually("n1 sends another hello", lambda: accepted[1:])
    await accepted[-1].welcome(b"newer")
    await eventually("n1 uses the newer connection", lambda: node.payloads("n2"))
    count = len(accepted)
    await accepted[0].welcome(b"stale")
    await eventually("n1 dials again after a silence", lambda: accepted[count:])
    assert node.payloads("n2") == [b"newer"]
    assert not accepted[0].ended


@pytest.mark.parametrize("subscriber", [False, True])
async def test_redialing_does_not_repeat_the_last_heartbeat_of_a_stalled_agent(
    monkeypatch: pytest.MonkeyPatch, *, subscriber: bool
) -> None:
    """An agent whose main loop is held up publishes nothing, but still accepts connections."""
    for name in ("STUCK_AFTER_S", "REDIAL_S"):
        monkeypatch.setattr(timers, name, getattr(timers, name) / 10)
    one, two = await Node("n1", subscriber=subscriber).start(), await Node("n2").start()
    try:
        two.channel.publish(b"last")
        two.know(n1=1)
        one.know(n2=two.port)
        await eventually("n1 replaces its silent connections", lambda: len(one.closed()) >= 3)
        assert one.payloads("n2") == [b"last"]
        two.channel.publish(b"next")
        await eventually("n2 is heard again", lambda: one.payloads("n2") == [b"last", b"next"])
    finally:
        await asyncio.gather(one.stop(), two.stop())


async def test_an_address_that_changes_as_the_welcome_arrives_is_dialed(
    dialer: tuple[Node, list[Accepted]], monkeypatch: pytest.MonkeyPatch
) -> None:
    node, accepted = dialer
    moved = await Node("n2").start()
    try:
        moved.know(n1=1)
        moved.channel.publish(b"moved")
        monkeypatch.setattr(auth, "check_welcome", lambda *_: node.know(n2=moved.port))
        await eventually("n1 dials", lambda: accepted)
        await accepted[0].welcome(b"old")
        await eventually("n1 dials the new address", lambda: b"moved" in node.payloads("n2"))
    finally:
        await moved.stop()


async def test_the_timeout_factor_lets_a_slow_peer_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    prepare = web.WebSocketResponse.prepare

    async def prepare_slowly(self: web.WebSocketResponse, request: web.Request) -> object:
        await asyncio.sleep(2 * timers.CONNECT_S)
        return await prepare(self, request)

    monkeypatch.setenv(FACTOR_VARIABLE, "100")
    monkeypatch.setattr(timers, "CONNECT_S", 0.1)
    monkeypatch.setattr(web.WebSocketResponse, "prepare", prepare_slowly)
    gate = await Node("gate", subscriber=True).start()
    member = await Node("n1").start()
    try:
        member.channel.publish(b"alive")
        gate.know(n1=member.port)
        await eventually("the gate hears the member", lambda: gate.payloads("n1"))
    finally:
        await gate.stop()
        await member.stop()


async def test_attempts_on_a_frozen_peer_overlap_and_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(FACTOR_VARIABLE, "1")
    for name in ("CONNECT_S", "REDIAL_S"):
        monkeypatch.setattr(timers, name, getattr(timers, name) / 20)
    node, counts = await Node("n1").start(), list[int]()
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        frozen.setblocking(False)
        before, kept = open_sockets(), list[socket.socket]()
        node.know(n2=frozen.getsockname()[1])
        try:
            while len(kept) < 25:
                kept.append((await asyncio.get_running_loop().sock_accept(frozen))[0])
                counts.append(open_sockets() - before - len(kept))
        finally:
            await node.stop()
            for connection in kept:
                connection.close()
    assert 2 <= max(counts) <= 8


@pytest.mark.needs("root", "namespaces")
@pytest.mark.timing
async def test_a_probe_waits_for_a_distant_member(net: Net) -> None:
    async def postgres(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        writer.write(b"R")
        writer.close()

    with net.delayed("there", 0.125):
        one = await Node("n1").start()
        with there(net) as address:
            two = await Node("n2").start(PORT, address)
            server = await asyncio.start_server(postgres, address, 5432)
        try:
            two.know(n1=1)
            one.channel.set_peers({"n2": (address, PORT)})
            await eventually("the agents connect", lambda: one.connected("n2"))
            user = sql.Credentials(user="postgres", password="")
            assert await probe(sql.Server(address, 5432), user) is Answer.ANSWERED
            assert await probe(sql.Server(address, 5433), user) is Answer.REFUSED
        finally:
            server.close()
            await asyncio.gather(one.stop(), two.stop())


# --- the DCS ---


@asynccontextmanager
async def relay(
    port: int, address: str = "127.0.0.1", delay_s: float = 0.0
) -> AsyncGenerator[tuple[str, asyncio.Event]]:
    """Another address of a server, with a delay each way. While the event is clear, it stalls."""
    passing, tasks, loop = asyncio.Event(), set[asyncio.Task[None]](), asyncio.get_running_loop()
    passing.set()

    async def pump(source: asyncio.StreamReader, drain: asyncio.StreamWriter) -> None:
        def write(chunk: bytes) -> None:
            if not drain.is_closing():
                drain.write(chunk)

        try:
            with suppress(OSError):
                while chunk := await source.read(65536):
                    await passing.wait()
                    loop.call_later(delay_s, write, chunk)
        finally:
            drain.close()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        answers, back = await asyncio.open_connection("127.0.0.1", port)
        tasks.update(map(asyncio.create_task, (pump(reader, back), pump(answers, writer))))

    listener = await asyncio.start_server(serve, address, 0)
    try:
        yield f"{address}:{listener.sockets[0].getsockname()[1]}", passing
    finally:
        listener.close()
        for task in tasks:
            task.cancel()


@asynccontextmanager
async def relays_there(net: Net, port: int, count: int) -> AsyncGenerator[list[str]]:
    async with AsyncExitStack() as stack:
        with there(net) as address:
            relays = [await stack.enter_async_context(relay(port, address)) for _ in range(count)]
        yield [host for host, _ in relays]


@pytest.mark.needs("root", "namespaces", "etcd")
async def test_the_server_on_this_host_is_used_whenever_it_works(
    net: Net, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(network, "RETURN_S", 0.2)
    with etcd_servers.running() as server:
        async with (
            relays_there(net, server.port, 4) as remote,
            relay(server.port, net.hosts["here"].address) as (local, passing),
            etcd.client(*remote, local) as dcs,
        ):

            def is_local() -> bool:
                return dcs._link is not None and dcs._link.url.endswith(local)

            assert is_local()
            passing.clear()
            await read_when_back(dcs)
            assert not is_local()
            changes = dcs.watch(etcd.KEY)
            await anext(changes)
            passing.set()
            await eventually("the client returns", is_local)
            await next_of(changes)
            assert isinstance(await dcs.cas(etcd.KEY, 0, b"x"), CasDone)
            await next_of(changes)


@pytest.mark.needs("etcd")
@pytest.mark.timing
async def test_a_server_that_lost_the_first_requests_is_used_soon() -> None:
    """As an etcd member does while it has no leader."""
    with etcd_servers.running() as server:
        lost: list[asyncio.StreamWriter] = []
        proxy = zookeeper_servers.Proxy(server.port)

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            if len(lost) < 2:
                lost.append(writer)
            else:
                await proxy.serve(reader, writer)

        listener = await asyncio.start_server(serve, "127.0.0.1", 0)
        try:
            async with (
                asyncio.timeout(2 * network.REDIAL_S + SOON_S),
                etcd.client(f"127.0.0.1:{listener.sockets[0].getsockname()[1]}") as dcs,
            ):
                await read_when_back(dcs)
        finally:
            listener.close()
            proxy.stop()
            for writer in lost:
                writer.close()


@pytest.mark.needs("etcd")
async def test_a_token_outlives_its_connection_but_not_a_restore() -> None:
    with etcd_servers.running({"bcrypt-cost": 4}) as server:
        etcd.enable_users(server)
        with server.frozen():
            server.copy_data("past")
        async with etcd.client(server.host, username="agent", password=etcd.PASSWORD) as dcs:

            async def token_after_reconnecting() -> str:
                assert dcs._link is not None
                dcs._link.end("cut by the test")
                await read_when_back(dcs)
                return dcs._link._token

            for _ in range(20):
                await dcs.put(etcd.KEY, b"x")
            assert dcs._link is not None
            dcs._link._token = "expired"
            await dcs.read(etcd.KEY)
            token = dcs._link._token
            assert await token_after_reconnecting() == token
            server.kill()
            server.restore_data("past")
            server.start()
            assert await read_when_back(dcs) == {}


@pytest.mark.needs("zookeeper")
@pytest.mark.timing
async def test_a_call_of_many_round_trips_succeeds_on_a_long_link() -> None:
    server, key = zookeeper_servers.shared(), "/a/b/c/d/e"
    async with zookeeper.client(server.host) as near:
        await read_when_back(near)
        await near.put(key, b"x")
    async with relay(server.port, delay_s=0.125) as (host, _), zookeeper.client(host) as dcs:
        await dcs.await_distant_servers()
        assert (await dcs.read("/a"))[key].value == b"x"
