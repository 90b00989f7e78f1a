"""Which agents a gate subscribes to, and what it does when one cannot be used."""

import asyncio
import logging
import socket
import ssl
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import pytest

from pgregent.core.errors import Refused
from pgregent.entry.gate import route_streams
from pgregent.entry.gate.cluster import FollowedCluster
from pgregent.entry.gate.route_streams import RouteStreams, read_report
from pgregent.entry.route_feed import NO_ROUTES, RouteFeed
from tests.entry.gate.scripted_agent import scripted_agent
from tests.entry.gate.sites import at, report
from tests.entry.gate.stage import LOOPBACK, Fake
from tests.rigs.ports import free_port
from tests.rigs.waiting import eventually

PRIMARY, STANDBY = report("a1"), report("a2", "a1")
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("REFRESH_S", "_RETRY_S", "_RETRY_REFUSED_S", "_PAUSE_PER_GATE_S"):
        monkeypatch.setattr(route_streams, name, 0.004)


class Subscriber:
    def __init__(self, urls: tuple[str, ...], scope: str) -> None:
        self.feed = RouteFeed(lambda _: None, last=NO_ROUTES)
        self.cluster = FollowedCluster(urls, self.feed)
        self.status = {"name": "gate"}
        self.streams = RouteStreams(
            self.cluster, TLS, scopes=scope.split(), status=lambda _: self.status
        )

    async def hears(self, *urls: str) -> None:
        await eventually(f"it hears {urls}", lambda: self.cluster.reports.keys() == set(urls))


@asynccontextmanager
async def subscriber(*urls: str, scope: str = "") -> AsyncGenerator[Subscriber]:
    one = Subscriber(urls, scope)
    task = asyncio.create_task(one.streams.run())
    try:
        yield one
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


async def test_a_gate_subscribes_once_to_each_member_until_it_is_removed() -> None:
    async with scripted_agent(PRIMARY) as given, scripted_agent(STANDBY) as other:
        urls = {"a1": f"http://localhost:{given.port}/patroni", "a2": f"{other.url}/patroni"}
        given.report = replace(PRIMARY, api_urls={**urls, "a3": ""})
        async with subscriber(given.url) as gate:
            await gate.hears(given.url, other.url)
            given.report = replace(PRIMARY, api_urls={})
            await gate.hears(given.url)
            await eventually("the stream is closed", lambda: not other.streams)
            assert (given.requests, other.requests) == ([{"name": "gate"}],) * 2


async def test_a_member_that_lists_https_is_not_asked_without_it(
    caplog: pytest.LogCaptureFixture,
) -> None:
    fake = await Fake(behaviour="closes").start()
    url = f"https://{LOOPBACK}:{fake.address[1]}"
    async with (
        scripted_agent(replace(PRIMARY, api_urls={"a2": f"{url}/patroni"})) as given,
        subscriber(given.url),
    ):
        await eventually("it is tried", lambda: caplog.text)
    await fake.stop()
    assert url in caplog.text


async def test_a_member_is_asked_at_its_ipv6_address(caplog: pytest.LogCaptureFixture) -> None:
    with socket.socket(socket.AF_INET6) as silent:
        silent.bind(("::1", 0))
        url = f"http://[::1]:{silent.getsockname()[1]}"
        async with (
            scripted_agent(replace(PRIMARY, api_urls={"a2": f"{url}/patroni"})) as given,
            subscriber(given.url),
        ):
            await eventually("it is tried", lambda: caplog.text)
    assert url in caplog.text


async def test_a_gates_number_is_that_of_the_agent_with_the_first_name() -> None:
    async with scripted_agent(PRIMARY) as first, scripted_agent(STANDBY) as second:
        first.number, second.number = "3", "5"
        async with subscriber(first.url, second.url) as gate:
            assert gate.streams.number == 0
            await gate.hears(first.url, second.url)
            assert gate.streams.number == 3


async def test_an_outage_is_logged_once_and_so_is_its_end(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "pgregent")
    async with scripted_agent(PRIMARY) as agent, subscriber(agent.url) as gate:
        await gate.hears(agent.url)
        for _ in range(2):
            assert not caplog.messages
            agent.status = 404
            agent.requests.clear()
            agent.streams.clear()
            await eventually("it tries again", lambda: len(agent.requests) > 2)
            assert not gate.cluster.reports
            agent.status = 200
            await gate.hears(agent.url)
            closed, refused, connected = caplog.messages
            assert "closed" in closed and "404" in refused and "connected" in connected
            caplog.clear()


async def test_agents_that_cannot_be_used_do_not_keep_a_gate_from_the_others(
    caplog: pytest.LogCaptureFixture,
) -> None:
    down = f"http://{LOOPBACK}:{free_port()}"
    async with (
        scripted_agent(PRIMARY) as agent,
        scripted_agent() as new,
        scripted_agent(replace(report("b1"), scope="staging")) as foreign,
        subscriber(agent.url, new.url, foreign.url, down, scope="main") as gate,
    ):
        await eventually("a route", lambda: gate.feed.refresh().primary == ("a1", 5432))
        causes = {new.url: "not joined", foreign.url: "staging", down: "onnect"}
        for url, cause in causes.items():
            assert any(f"{url}: " in line and cause in line for line in caplog.messages)
        new.report = STANDBY
        await gate.hears(agent.url, new.url)
        assert len(new.requests) == 1


async def test_a_name_is_tried_again_only_while_its_agent_has_not_joined(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(route_streams, "_NOT_JOINED_S", 0.0)
    async with (
        scripted_agent(PRIMARY) as agent,
        scripted_agent() as new,
        subscriber(agent.url, new.url),
    ):
        await eventually("it is tried again", lambda: len(new.requests) > 3)
        assert len(agent.requests) == 1


async def test_the_agents_learn_of_a_problem_without_a_gap_in_the_reports() -> None:
    async with scripted_agent(PRIMARY) as agent, subscriber(agent.url) as gate:
        await gate.hears(agent.url)
        gate.status = {"name": "gate", "rival": "1"}
        await eventually("it is told", lambda: agent.requests[-1] == gate.status)
        await eventually("the old stream is closed", lambda: len(agent.streams) == 1)
        agent.status = 503
        gate.status = {"name": "gate"}
        await eventually("it tries to tell", lambda: agent.requests[-1] == gate.status)
        for seq in (2, 3, 4):
            agent.report = report("a1", seq=seq)
            await eventually("the stream works", lambda: gate.cluster.known == agent.report)
        assert len(agent.requests) == 3


async def test_a_remembered_server_is_dropped_when_another_cluster_reports_it() -> None:
    async with scripted_agent(PRIMARY) as agent, subscriber(agent.url, scope="main") as gate:
        await gate.hears(agent.url)
        agent.report = replace(at(("a1", 5432), report("b1")), scope="staging")
        await gate.hears()
        gate.feed.forget_records()  # As if they had become stale.
        await eventually("it has no route", lambda: gate.feed.refresh().primary is None)


@pytest.mark.slow
@pytest.mark.parametrize("trouble", ["refuses", "is frozen", "is down"])
async def test_a_gate_backs_off_only_from_an_agent_that_may_be_overloaded(
    trouble: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def longest(_: float, pause: float) -> float:
        pauses.append(pause)
        return pause

    pauses: list[float] = []
    monkeypatch.setattr(route_streams.random, "uniform", longest)
    monkeypatch.setattr(route_streams, "_RETRY_S", 0.05)
    monkeypatch.setattr(route_streams, "_RETRY_REFUSED_S", 0.05)
    monkeypatch.setattr(route_streams, "_LONGEST_PAUSE_S", 0.3)
    monkeypatch.setattr(route_streams, "STALE_AFTER", 0.04 if trouble == "is frozen" else 3)
    frozen = await Fake(behaviour="frozen").start()
    async with scripted_agent() as refusing:
        refusing.status = 503
        port = {"refuses": refusing.port, "is frozen": frozen.address[1], "is down": free_port()}
        async with subscriber(f"http://{LOOPBACK}:{port[trouble]}"):
            await eventually("four attempts", lambda: len(pauses) >= 4)
    await frozen.stop()
    assert pauses[:4] == ([0.05] * 4 if trouble == "is down" else [0.05, 0.1, 0.2, 0.3])


async def test_an_installation_asks_an_agent_once_and_learns_why_it_is_useless() -> None:
    async with scripted_agent() as agent:
        with pytest.raises(Refused, match="not joined"):
            await read_report(agent.url, TLS, ())
        agent.report = PRIMARY
        assert await read_report(agent.url, TLS, ["main"]) == PRIMARY
        with pytest.raises(Refused, match="--scope"):
            await read_report(agent.url, TLS, ["other"])
        agent.status = 307
        with pytest.raises(Refused, match="307"):
            await read_report(agent.url, TLS, ())
    with pytest.raises(Refused, match="onnect"):
        await read_report(agent.url, TLS, ())


async def test_a_gate_follows_no_redirection(caplog: pytest.LogCaptureFixture) -> None:
    async with scripted_agent() as agent:
        agent.status = 307
        async with subscriber(agent.url):
            await eventually("it is logged", lambda: caplog.text)
    assert "status 307" in caplog.text
