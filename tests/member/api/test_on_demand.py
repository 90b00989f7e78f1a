"""Tests the routes whose code is loaded by their first request."""

import asyncio
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from aiohttp import web

from pgregent.common.client.client import Client
from pgregent.member.api.signed.on_demand import routes_on_demand
from tests.rigs.api.members import LOOPBACK, node, primary, served

MODULE = "a_rare_feature"
SOURCE = "import threading\nTHREAD = threading.current_thread().name\n"


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.syspath_prepend(tmp_path)
    yield tmp_path / f"{MODULE}.py"
    sys.modules.pop(MODULE, None)


class Feature:
    """Each of its routes responds with its own path."""

    def __init__(self) -> None:
        self.builds = 0

    def routes(self) -> list[web.RouteDef]:
        async def respond(request: web.Request) -> web.Response:
            return web.Response(text=request.path)

        self.builds += 1
        return [web.post("/a", respond), web.post("/b", respond)]


async def post(port: int, path: str) -> str:
    reply = await Client().send("n1", (LOOPBACK, port), "POST", path, 30.0)
    return reply.code or reply.text


async def test_the_first_requests_import_in_a_thread_and_build_once(file: Path) -> None:
    file.write_text(SOURCE)
    feature = Feature()
    routes = routes_on_demand(MODULE, feature.routes, "/a", "/b")
    async with served(node(primary()), routes) as port:
        assert MODULE not in sys.modules
        assert await asyncio.gather(post(port, "/a"), post(port, "/b")) == ["/a", "/b"]
        assert await post(port, "/a") == "/a"
    assert feature.builds == 1
    assert sys.modules[MODULE].THREAD != "MainThread"


async def test_a_failed_import_is_an_error_and_is_tried_again(file: Path) -> None:
    file.write_text("raise OSError('could not read')")
    routes = routes_on_demand(MODULE, Feature().routes, "/a", "/b")
    async with served(node(primary()), routes) as port:
        assert await post(port, "/a") == "internal_error"
        file.write_text(SOURCE)
        assert await post(port, "/a") == "/a"


async def test_a_route_that_was_not_announced_is_an_error(file: Path) -> None:
    file.write_text(SOURCE)
    async with served(node(primary()), routes_on_demand(MODULE, Feature().routes, "/a")) as port:
        assert await post(port, "/a") == "internal_error"
