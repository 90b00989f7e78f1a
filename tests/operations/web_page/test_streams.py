"""Tests how the agent's real HTTP server delivers the web page's files and its event stream."""

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncGenerator
from typing import Any

import aiohttp
import pytest

from pgregent import __version__
from pgregent.common.client.client import Client
from pgregent.common.periodic.runner import Runner
from pgregent.core.reports.dcs_majority import Ensemble
from pgregent.core.state import State
from pgregent.member.api import server
from pgregent.member.api.dcs_survey import DcsSurvey
from pgregent.member.api.events import Events
from pgregent.operations.web_page import streams
from pgregent.operations.web_page.site import Site
from tests.member.api.cluster_helpers import reports, set_api_url
from tests.member.api.forecast_helpers import ensemble, on_hosts, status
from tests.rigs.api import members
from tests.rigs.api.events import GivenEvents
from tests.rigs.api.members import LOOPBACK, node, primary
from tests.rigs.waiting import LIMIT_S

MAX_BYTES = 150_000


@contextlib.asynccontextmanager
async def served(made: State, **more: Any) -> AsyncGenerator[str]:
    """The address of an agent with the page."""
    subject = node(made, **more)
    site = Site(subject, Events(subject, GivenEvents(), None), Client(b"key", None))
    ready = server.runner(server.application(site.routes()))
    await ready.setup()
    site.start(runner := Runner())
    try:
        await server.listen(ready, LOOPBACK, 0)
        async with asyncio.timeout(LIMIT_S):
            yield f"http://{LOOPBACK}:{ready.addresses[0][1]}"
    finally:
        await runner.end()
        await ready.cleanup()


async def read_event(answer: aiohttp.ClientResponse, event: str, **wanted: Any) -> None:
    """Read up to an event with this name and these values."""
    while True:
        name = (await answer.content.readline()).decode().strip().removeprefix("event: ")
        data = json.loads((await answer.content.readline()).decode().removeprefix("data: "))
        await answer.content.readline()
        if name == event and all(data[key] == value for key, value in wanted.items()):
            return


async def test_the_page_is_small_and_loads_nothing_external() -> None:
    async with served(primary()) as url, aiohttp.ClientSession() as session:
        async with session.get(f"{url}/ui") as answer:
            page, policy = await answer.text(), answer.headers["Content-Security-Policy"]
        names = set(re.findall(r'(?:src|href)="/ui/([\w.]+)"', page))
        texts = {"": page}
        while missing := names - texts.keys():
            name = missing.pop()
            async with session.get(f"{url}/ui/{name}") as answer:
                assert answer.status == 200, name
                texts[name] = await answer.text()
            names |= set(re.findall(r'from "\./([\w.]+)"', texts[name]))
    assert "page.js" in names
    assert sum(map(len, texts.values())) < MAX_BYTES
    assert "default-src 'none'; script-src 'self'; style-src 'self'" in policy
    assert "unsafe" not in policy
    for name, text in texts.items():
        addresses = set(re.findall(r"https?://[^\"' ]+", text)) - {"http://www.w3.org/2000/svg"}
        assert not addresses, name
        assert "innerHTML" not in text, name


async def test_an_open_page_counts_the_dcs_servers_that_are_down() -> None:
    async def ask() -> Ensemble:
        return ensemble("n1 n2 -n3")

    expected = status(on_hosts(), "n1 n2 -n3").succession
    async with (
        served(on_hosts(), dcs_survey=DcsSurvey(ensemble("?n1 ?n2 ?n3"), ask)) as url,
        aiohttp.ClientSession() as session,
        session.get(f"{url}/ui/stream") as answer,
    ):
        await read_event(answer, "cluster", succession=expected)


async def test_a_change_is_sent_to_an_open_page() -> None:
    made = primary()
    async with (
        served(made) as url,
        aiohttp.ClientSession() as session,
        session.get(f"{url}/ui/stream") as answer,
    ):
        await read_event(answer, "cluster", paused=False, primary="n1")
        made.dcs.reads, made.dcs.error = False, "it is away"
        dcs = {"ok": False, "why": "it is away", "lost": ""}
        await read_event(answer, "cluster", dcs=dcs)


async def test_open_pages_are_limited_and_stalled_ones_are_dropped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(streams, "MAX_STREAMS", 2)
    monkeypatch.setattr(streams, "WRITE_S", 0.2)
    made = primary()
    async with (
        served(made) as url,
        aiohttp.ClientSession(read_bufsize=1 << 30) as session,
        session.get(f"{url}/ui/stream") as good,
    ):
        # This one reads nothing, so that the agent's writes to it come to a stop.
        port = int(url.rpartition(":")[2])
        reader, writer = await asyncio.open_connection(LOOPBACK, port, limit=1)
        writer.write(b"GET /ui/stream HTTP/1.1\r\nHost: x\r\n\r\n")
        await reader.read(1)
        async with session.get(f"{url}/ui/stream") as refused:
            assert refused.status == 503
            assert "too many open pages (limit 2)" in (await refused.json())["error"]
        status = 503
        while status == 503:
            made.why += "x" * 1_000_000
            await read_event(good, "cluster")
            async with session.get(f"{url}/ui/stream") as again:
                status = again.status
        assert status == 200
        writer.close()


async def test_the_page_gets_each_members_version() -> None:
    state = primary()
    async with members.served(node(members.standby()), reports("0.1.0")) as older:
        set_api_url(state, "n2", older)
        async with (
            served(state) as url,
            aiohttp.ClientSession() as session,
            session.get(f"{url}/ui/stream") as answer,
        ):
            versions: list[str | None] = []
            while versions != [__version__, "0.1.0", None]:  # `served` has the time limit.
                line = await answer.content.readline()
                if line.startswith(b'data: {"scope"'):
                    view = json.loads(line.removeprefix(b"data: "))
                    versions = [member["version"] for member in view["members"]]
