"""A gate's /health tells a load balancer whether its clients reach the primary. It also tells
the operator and the agents what is wrong."""

import asyncio
import logging
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from aiohttp.test_utils import TestClient, TestServer

from pgregent.common.adapters.certificates import fingerprints
from pgregent.core.routing.routes import Routes
from pgregent.core.types.register import REHEARSAL
from pgregent.entry.gate import health as health_module
from pgregent.entry.gate.cluster import FollowedCluster
from pgregent.entry.gate.health import GateHealth
from pgregent.entry.gate.proxy.server import Gate
from pgregent.entry.route_feed import NO_ROUTES, RouteFeed
from tests.entry.gate.sites import at, promoted, report, standby
from tests.entry.gate.stage import Fake, Raw, Stage, Staging, rw_address, startup
from tests.rigs.api.members import LOOPBACK
from tests.rigs.ports import free_port
from tests.rigs.waiting import eventually


async def test_a_gate_is_healthy_only_while_it_reaches_a_primary(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def status_with(*problems: str) -> int:
        """Return the status once the gate reports exactly these problems."""

        async def status() -> int | None:
            async with client.get("/health") as response:
                body: dict[str, Any] = await response.json()
                return response.status if tuple(body["problems"]) == problems else None

        return await eventually(f"the problems are {problems}", status)

    monkeypatch.setattr(health_module, "_LOOK_S", 0.001)
    gate = Gate()
    cluster = FollowedCluster([], RouteFeed(gate.set_routes))
    health = GateHealth(gate, cluster, name="gate", cacert=None)
    checks = asyncio.create_task(health.run())
    try:
        async with TestClient(TestServer(health.application(), host=LOOPBACK)) as client:
            assert await status_with("no_primary") == 503
            with socket.socket() as primary, socket.socket() as standby:
                for server in (primary, standby):
                    server.bind((LOOPBACK, 0))  # It refuses connections until it listens.
                gate.set_routes(Routes(primary=primary.getsockname(), term=1))
                assert await status_with("unreachable") == 503, "healthy without its primary"
                primary.listen()
                assert await status_with() == 200
                standbys = (standby.getsockname(),)
                gate.set_routes(Routes(primary=primary.getsockname(), term=1, standbys=standbys))
                assert await status_with("unreachable") == 200
    finally:
        checks.cancel()
        await asyncio.wait([checks])


class Watched:
    """A gate with its health checks, to which the test gives the reports of `a1` and `b1`."""

    def __init__(self, s: Stage, cacert: Path | None) -> None:
        self.gate = s.gate
        self.feed = RouteFeed(s.gate.set_routes, last=NO_ROUTES)
        self.cluster = FollowedCluster(["a1", "b1"], self.feed)
        self.health = GateHealth(s.gate, self.cluster, name="gate", cacert=cacert)
        self.client = TestClient(TestServer(self.health.application(), host=LOOPBACK))
        self.cluster.lose("b1")

    async def ask(self) -> tuple[int, dict[str, Any]]:
        async with self.client.get("/health") as response:
            return response.status, await response.json()

    async def metrics(self) -> dict[str, int]:
        async with self.client.get("/metrics") as response:
            lines = (await response.text()).splitlines()
        samples = (line.removeprefix("pgregent_gate_").split() for line in lines if line[0] != "#")
        return {name: int(value) for name, value in samples}


@pytest.fixture
async def watched(
    stage: Staging, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Watched]:
    monkeypatch.setattr(health_module, "_LOOK_S", 0.001)
    one = Watched(await stage(), tmp_path / "ca.crt")
    checks = asyncio.create_task(one.health.run())
    async with one.client:
        yield one
    checks.cancel()
    with suppress(asyncio.CancelledError):
        await checks


@pytest.fixture
async def primary() -> AsyncIterator[Fake]:
    fake = await Fake().start()
    yield fake
    await fake.stop()


async def test_a_lagging_standby_learns_whether_another_server_gets_its_readers(
    watched: Watched,
) -> None:
    watched.cluster.receive("a1", report("a1"))
    lagging = Routes(primary=None, term=1, lagging=(("a1", 5432),))
    other = ("a2", 5432)
    for routes, diverts in (
        (lagging, False),
        (replace(lagging, primary=other), True),
        (replace(lagging, standbys=(other,)), True),
        (replace(lagging, primary=other, silent=(other,)), False),
        (replace(lagging, primary=other, lagging=()), False),
    ):
        watched.gate.set_routes(routes)
        assert ("diverts" in watched.health.for_agent("a1")) == diverts
        assert "diverts" not in watched.health.for_agent("b1")


async def test_the_metrics_count_clients_agents_and_problems(
    watched: Watched, primary: Fake
) -> None:
    reader, writer = await asyncio.open_connection(*rw_address(watched.gate))
    with closing(writer):
        writer.write(startup())
        await eventually("it is held", lambda: watched.gate.held)
        found = {name: value for name, value in (await watched.metrics()).items() if value}
        assert found == {"held": 1, 'problem{kind="no_primary"}': 1}
        watched.cluster.receive("a1", at(primary.address, report("a1")))
        await Raw(reader, writer).welcome()
        found = {name: value for name, value in (await watched.metrics()).items() if value}
        assert found == {"sessions": 1, "agents": 1}
    assert watched.health.for_agent("a1") == {"name": "gate"}


async def test_rivals_are_named_to_the_operator_and_the_agents(
    watched: Watched, caplog: pytest.LogCaptureFixture
) -> None:
    watched.cluster.receive("a1", at((LOOPBACK, free_port()), report("a1", electing=True)))
    assert "no primary" in (await watched.ask())[1]["problems"]["no_primary"]
    rival = at((LOOPBACK, free_port()), report("b1", system_id="2", electing=True))
    watched.cluster.receive("b1", rival)
    await eventually("it is logged", lambda: f":{rival.member.port}" in caplog.text)
    for _ in range(10):
        _, body = await watched.ask()
        assert "rival" in body["problems"] and len(body["rival_primaries"]) == 2
    told = watched.health.for_agent("a1")
    assert (told["rival"], told["primaries"].count(LOOPBACK)) == ("1", 2)
    assert caplog.text.count("the primaries are") == 1


async def test_health_says_why_no_cluster_is_chosen(watched: Watched) -> None:
    watched.cluster.receive("a1", at((LOOPBACK, free_port()), promoted("a1", REHEARSAL)))
    status, body = await watched.ask()
    assert (status, body["primary"]) == (503, None)
    assert "rehearsal" in body["problems"]["no_primary"]


async def test_a_server_is_reported_while_it_is_unreachable_and_in_use(
    watched: Watched, primary: Fake, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "pgregent")
    closed, other = (LOOPBACK, free_port()), (LOOPBACK, free_port())
    routes = Routes(primary=primary.address, term=1, standbys=(closed, other))
    watched.gate.set_routes(routes)
    await eventually(
        "both are named", lambda: "," in watched.health.for_agent("a1").get("unreachable", "")
    )
    assert caplog.text.count("cannot connect") == 2
    watched.gate.set_routes(replace(routes, standbys=(closed,)))
    only = f"{LOOPBACK}:{closed[1]}"
    await eventually("one is left", lambda: watched.health.for_agent("a1")["unreachable"] == only)
    with socket.create_server(closed):
        await eventually(
            "it is reached", lambda: "unreachable" not in watched.health.for_agent("a1")
        )
    assert (caplog.text.count("cannot connect"), caplog.text.count(" again")) == (2, 1)
    assert primary.connections == 1, "each probe costs PostgreSQL a process"


async def test_without_news_the_primary_itself_is_asked(watched: Watched, primary: Fake) -> None:
    watched.cluster.receive("a1", at(primary.address, report("a1")))
    watched.cluster.receive("b1", at((LOOPBACK, free_port()), standby("b1")))
    await eventually("it is probed", lambda: primary.connections)
    assert (await watched.ask())[0] == 200 and primary.connections == 1
    watched.feed.forget_records()
    watched.feed.refresh()
    status, body = await watched.ask()
    assert (status, body["problems"].keys() - {"unreachable"}) == (200, {"no_news"})
    await eventually("the other site's server is missed", lambda: watched.health._unreachable)
    await eventually("it is asked regularly", lambda: primary.connections > 4)
    assert watched.cluster.primary_responds
    await primary.stop()
    await eventually("the gate may move", lambda: not watched.cluster.primary_responds)
    assert (await watched.ask())[0] == 503


async def test_a_ca_that_the_gate_lacks_is_reported_until_its_file_has_it(
    watched: Watched, primary: Fake, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    def lacks_ca() -> bool:
        return "lacks_ca" in watched.health.for_agent("a1")

    old, new = (ssl.DER_cert_to_PEM_cert(one).encode() for one in (b"old", b"new"))
    (tmp_path / "ca.crt").write_bytes(old)
    behind = replace(at((LOOPBACK, free_port()), report("a2", "a1")), trusted_cas=fingerprints(old))
    ahead = replace(at(primary.address, report("a1")), trusted_cas=fingerprints(old + new))
    watched.cluster.receive("a1", ahead)
    watched.cluster.receive("a2", behind)
    await eventually("it is reported", lacks_ca)
    assert "--cacert" in caplog.text
    for url in ("a1", "a2"):  # As when the members have begun to use the new CA.
        watched.cluster.lose(url)
    for _ in range(10):
        assert "lacks_ca" in (await watched.ask())[1]["problems"]
    watched.cluster.receive("a1", ahead)
    (tmp_path / "ca.crt").write_bytes(old + new)
    await eventually("it is no longer reported", lambda: not lacks_ca())
    assert caplog.text.count("--cacert") == 1
