"""Tests on real sockets how agents stream their routing information to a gate, and which agent the
gate believes if they disagree."""

import asyncio
import os
import signal
import socket
import ssl
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import aiohttp
import psycopg
import pytest

from pgregent.common.adapters.tls_reload import new_context
from pgregent.core.routing.route_reports import PATH
from pgregent.core.routing.routes import Routes
from pgregent.core.types.register import Incarnation, Register, Term
from pgregent.entry.gate.cluster import NOTHING, FollowedCluster, Memory
from pgregent.entry.gate.proxy.sockets import raise_descriptor_limit
from pgregent.entry.gate.route_streams import RouteStreams
from pgregent.entry.route_feed import RouteFeed
from pgregent.member.api import server
from pgregent.member.api.route_stream import KEEP_ALIVE_S, MAX_GATES, RouteStream
from tests.rigs.api.members import EPOCH, LOOPBACK, N2, PRIMARY, REGISTER, node, record, state
from tests.rigs.certificates import Authority
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.ports import free_port
from tests.rigs.waiting import eventually

pytestmark = pytest.mark.slow

NEXT = replace(REGISTER, seq=9, term=4, primary=N2)
STRANGER = Incarnation(name="n1", id="other")
FOREIGN = replace(
    REGISTER,
    seq=99,
    primary=STRANGER,
    sync_sets=(),
    terms=(Term(term=3, primary=STRANGER, parent=0, start=0, at=EPOCH),),
)


class Agent:
    """The stream of a member that takes itself for the primary of `register`."""

    def __init__(self, register: Register) -> None:
        self.node = node(state(register.primary, PRIMARY), hold_timeout=0.25)
        self.diverted = asyncio.Event()
        self.stream, self.port = RouteStream(self.node, self.diverted.set), free_port()
        self.node.gates = lambda: self.stream.gates
        self.url, self.server = f"http://{LOOPBACK}:{self.port}", (LOOPBACK, free_port())
        own = record(register.primary, PRIMARY, serving=True)
        self.record = replace(own, register=register, port=self.server[1])
        self.beats = True

    def lists(self, **urls: str) -> None:
        self.node.state.durable = replace(self.node.state.durable, api_urls=urls)

    async def beat(self) -> None:
        while True:
            if self.beats:
                self.record = replace(self.record, beat=self.record.beat + 1)
                self.node.state.now += KEEP_ALIVE_S
                self.node.state.heartbeats.published = self.record
                self.stream.on_heartbeat(self.record)
            await asyncio.sleep(0.05)


@asynccontextmanager
async def agent(register: Register, tls: ssl.SSLContext | None = None) -> AsyncGenerator[Agent]:
    one = Agent(register)
    runner = server.runner(server.application(one.stream.routes()))
    tasks = [asyncio.create_task(job) for job in (one.beat(), one.stream.run())]
    await runner.setup()
    await server.listen(runner, LOOPBACK, one.port, tls)
    try:
        yield one
    finally:
        for task in tasks:
            task.cancel()
        await runner.cleanup()


@asynccontextmanager
async def following(
    *agents: Agent, saved: Memory = NOTHING, scope: str = ""
) -> AsyncGenerator[tuple[list[Routes], list[Memory]]]:
    routes, known = list[Routes](), list[Memory]()
    urls, feed = [one.url for one in agents], RouteFeed(routes.append)
    cluster = FollowedCluster(urls, feed, saved, known.append)
    streams = RouteStreams(cluster, new_context(), scopes=scope.split())

    async def refresh() -> None:
        """Do as a gate does, but only after its first route, for which the tests wait."""
        while True:
            await asyncio.sleep(0.05)
            if cluster.known is not None and cluster.reports:
                cluster.refresh()

    tasks = [asyncio.create_task(job) for job in (streams.run(), refresh())]
    try:
        await eventually("a route", lambda: routes)
        yield routes, known
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def test_the_agent_hears_of_a_gate_that_diverts_its_readers() -> None:
    async with agent(REGISTER) as one, aiohttp.ClientSession() as session:
        async with session.get(one.url + PATH) as response:
            for _ in range(3):
                await response.content.readline()
        assert not one.diverted.is_set()
        async with session.get(one.url + PATH, params={"diverts": "1"}):
            await eventually("it is told", one.diverted.is_set)


async def test_a_deposed_primary_never_wins_and_removes_no_member() -> None:
    async with agent(REGISTER) as old, following(old) as (routes, known):
        async with agent(NEXT) as new:
            new.lists(n2=new.url)
            old.lists(n1=old.url, n2=new.url)
            await eventually(
                "n1 is removed", lambda: known[-1].clusters[0].report.api_urls == {"n2": new.url}
            )
            assert routes[-1].primary == new.server
            routes.clear()
        old.lists(n1=old.url)
        await eventually("n2 is silent", lambda: routes and routes[-1].primary is None)
        assert old.server not in {one.primary for one in routes}
        assert "n2" in known[-1].clusters[0].report.api_urls


async def test_a_gate_that_starts_beside_two_clusters_names_their_primaries(tmp_path: Path) -> None:
    async with agent(FOREIGN) as foreign, agent(NEXT) as own:
        foreign.node.state.peers.clear()
        status = free_port()
        options = (f"--agent={foreign.url}", f"--agent={own.url}", f"--listen-status={status}")
        addresses = sorted(f"{LOOPBACK}:{one.server[1]}" for one in (foreign, own))
        with local_gate(tmp_path, *options) as gate:
            await eventually(
                "the agents know",
                lambda: [list(one.primaries) for one in own.node.gates()] == [addresses],
            )
            with pytest.raises(psycopg.OperationalError) as refusal:
                await psycopg.AsyncConnection.connect(host=LOOPBACK, port=gate.port)
            assert all(address in str(refusal.value) for address in addresses)
            async with aiohttp.request("GET", f"http://{LOOPBACK}:{status}/health") as health:
                assert (health.status, (await health.json())["rival_primaries"]) == (503, addresses)


async def test_a_gate_that_continues_its_sessions_remembers_that_a_primary_was_deposed() -> None:
    async with agent(NEXT) as new, following(new) as (_, known):
        saved = known[-1]
    async with agent(REGISTER) as old, following(old, saved=saved) as (routes, _):
        assert {found.primary for found in routes} == {None}


async def test_a_gate_without_a_state_file_keeps_its_cluster_in_a_restart(tmp_path: Path) -> None:
    async with agent(NEXT) as new, agent(REGISTER) as old:
        old.lists(n2=new.url)
        new.lists(n2=new.url)
        with local_gate(tmp_path, f"--agent={old.url}") as gate:
            await asyncio.to_thread(gate.wait_logged, f"the primary is {LOOPBACK}:{new.server[1]}")
            old.lists()
            since = len(gate.log.read_text())
            os.kill(gate.pid, signal.SIGUSR1)
            await asyncio.to_thread(gate.wait_logged, "listening", since)
            await asyncio.to_thread(gate.wait_logged, "the primary is", since)
            assert f":{old.server[1]} " not in gate.log.read_text()[since:]


async def test_a_standby_cluster_is_not_taken_for_its_upstream() -> None:
    async with agent(replace(REGISTER, terms=(), sync_sets=())) as own, agent(FOREIGN) as upstream:
        upstream.node.state.peers.clear()
        own.lists(n2=upstream.url)
        async with following(own) as (routes, _):
            await eventually("both have reported", lambda: routes[40:])
            assert {found.primary for found in routes} == {own.server}


async def test_the_given_scope_outweighs_a_majority() -> None:
    async with agent(FOREIGN) as one, agent(FOREIGN) as two, agent(REGISTER) as own:
        own.node.scope = "own"
        async with following(one, two, own, scope="own") as (routes, _):
            assert {found.primary for found in routes} == {own.server}


@pytest.mark.timing
async def test_a_silent_stream_is_replaced(caplog: pytest.LogCaptureFixture) -> None:
    async with agent(REGISTER) as one, following(one) as (routes, _):
        one.beats = False
        await eventually("the silence is noticed", lambda: one.url in caplog.text)
        routes.clear()
        await eventually("a new stream", lambda: routes)


async def test_gates_beyond_the_limit_are_refused_until_one_leaves() -> None:
    raise_descriptor_limit()
    connector = aiohttp.TCPConnector(limit=0)
    async with agent(REGISTER) as one, aiohttp.ClientSession(connector=connector) as session:
        streams = await asyncio.gather(*(session.get(one.url + PATH) for _ in range(MAX_GATES + 9)))
        assert sorted(s.status for s in streams) == [200] * MAX_GATES + [503] * 9
        first = next(s for s in streams if s.ok)
        lines = [await first.content.readline() for _ in range(3)]
        assert lines[0].strip() and lines[1:] == [b"\n", b"\n"], "only changes are sent"
        first.close()
        while not (await session.get(one.url + PATH)).ok:  # noqa: ASYNC110
            await asyncio.sleep(0.05)


async def test_a_gate_that_reads_nothing_is_dropped_and_delays_no_other() -> None:
    async with agent(REGISTER) as one, following(one) as (routes, _):
        with socket.socket() as slow:
            slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
            slow.connect((LOOPBACK, one.port))
            slow.sendall(f"GET {PATH} HTTP/1.1\r\nHost: agent\r\n\r\n".encode())
            gates = one.stream._gates  # pyright: ignore[reportPrivateUsage]
            await eventually("it has subscribed", lambda: len(gates) == 2)

            def is_dropped() -> bool:
                one.record = replace(one.record, site=f"{one.record.beat:060000}")
                return len(gates) == 1

            await eventually("it is dropped", is_dropped)
        assert {found.primary for found in routes} == {one.server}


@pytest.mark.needs("openssl")
async def test_a_renewed_ca_and_the_agents_hold_timeout_apply(tmp_path: Path) -> None:
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    tls, (certificate, key) = new_context(server=True), new.issue("gate")
    tls.load_cert_chain(*new.issue("agent"))
    tls.load_verify_locations(new.file)
    tls.verify_mode = ssl.CERT_REQUIRED
    files = (f"--cacert={old.file}", f"--cert={certificate}", f"--key={key}")
    async with agent(REGISTER, tls) as one:
        with local_gate(tmp_path, f"--agent=localhost:{one.port}", *files) as gate:
            await asyncio.to_thread(gate.wait_logged, "--cacert")
            new.file.replace(old.file)
            await asyncio.to_thread(gate.wait_logged, f":{one.server[1]} ")
            with pytest.raises(psycopg.OperationalError, match=r"0\.25 s"):
                await psycopg.AsyncConnection.connect(host=LOOPBACK, port=gate.port)


@pytest.mark.parametrize(
    "option",
    [
        "--agent=localhost:99999",
        "--agent=https://me:secret@localhost",
        "--listen=localhost",
        "--cacert=notes",
        "--cert=missing",
        "--key=notes",
        "--state-file=notes",
        "--state-file=missing/state",
        "--hold-timeout=nan",
    ],
)
def test_a_bad_option_is_named_and_changes_nothing(option: str, tmp_path: Path) -> None:
    (tmp_path / "notes").write_text("mine")
    good = (f"--agent=localhost:{free_port()}", f"--listen={free_port()}")
    done = run_cli("gate", *good, option, cwd=tmp_path)
    assert done.code == 2 and option.partition("=")[0] in done.err, done.err
    assert "secret" not in done.err
    assert [file.read_text() for file in tmp_path.iterdir()] == ["mine"]
