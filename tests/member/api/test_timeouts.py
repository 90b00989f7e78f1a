"""Tests the effect of `restapi.handshake_timeout` and `restapi.request_timeout` on a real port."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web

from pgregent.member.api import body, server
from pgregent.member.api.access import Access
from pgregent.member.api.tls import server_context
from pgregent.member.config.sections.rest import RestSecurity
from tests.member.api.server_helpers import closed, connected
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.certificates import Authority

pytestmark = pytest.mark.slow

SHORT_S = 0.25
"""Below the schema's limit, to keep the tests quick."""
PAUSE_S = 3 * SHORT_S
NEVER_S = 3600.0
LARGE = 16 << 20
"""More than the kernel buffers."""


async def echo(request: web.Request) -> web.Response:
    return web.Response(body=await body.read(request))


async def large(_: web.Request) -> web.Response:
    return web.Response(body=bytes(LARGE))


async def slow(_: web.Request) -> web.Response:
    await asyncio.sleep(PAUSE_S)
    return web.Response(text="done")


async def stream(request: web.Request) -> web.StreamResponse:
    response = web.StreamResponse()
    await response.prepare(request)
    await asyncio.sleep(PAUSE_S)
    await response.write(b"done")
    return response


async def channel(request: web.Request) -> web.StreamResponse:
    socket = web.WebSocketResponse()
    await socket.prepare(request)
    await socket.send_str(await socket.receive_str())
    return socket


def port_with(**keys: object) -> AbstractAsyncContextManager[int]:
    rest = RestSecurity().model_copy(update=keys)
    handlers = (echo, large, slow, stream, channel)
    routes = [web.route("*", f"/{handler.__name__}", handler) for handler in handlers]
    return served(node(primary()), routes, Access(rest, list), server_context(rest))


@pytest.mark.parametrize("sent", [b"", b"GET / HT"])
async def test_a_silent_client_is_disconnected(
    sent: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "IDLE_S", NEVER_S)
    async with port_with(request_timeout=SHORT_S) as port, connected(port) as (reader, writer):
        writer.write(sent)
        await closed(reader)


@pytest.mark.needs("openssl")
async def test_a_client_without_a_handshake_is_disconnected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "IDLE_S", NEVER_S)
    certificate, key = Authority(tmp_path).issue("agent")
    tls = port_with(handshake_timeout=SHORT_S, certfile=certificate, keyfile=key)
    async with tls as port, connected(port) as (reader, _):
        await closed(reader)


@pytest.mark.parametrize(("configured", "built_in"), [(NEVER_S, SHORT_S / 10), (SHORT_S, NEVER_S)])
async def test_a_slow_transfer_gets_the_longer_limit(
    configured: float, built_in: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(body, "BODY_S", built_in)
    monkeypatch.setattr(server, "WRITE_S", built_in)

    async def parts() -> AsyncIterator[bytes]:
        yield b"a"
        await asyncio.sleep(PAUSE_S)
        yield b"b"

    async with port_with(request_timeout=configured) as port:
        url = f"http://{LOOPBACK}:{port}"
        async with aiohttp.request("POST", f"{url}/echo", data=parts()) as answer:
            assert await answer.read() == b"ab"
        async with aiohttp.request("GET", f"{url}/large") as answer:
            await asyncio.sleep(PAUSE_S)
            assert len(await answer.read()) == LARGE


async def test_long_requests_and_silent_streams_go_on() -> None:
    async with port_with(request_timeout=SHORT_S) as port, aiohttp.ClientSession() as session:
        url = f"http://{LOOPBACK}:{port}"
        for path in ("slow", "stream"):
            async with aiohttp.request("GET", f"{url}/{path}") as answer:
                assert await answer.text() == "done"
        async with session.ws_connect(f"{url}/channel") as socket:
            await asyncio.sleep(PAUSE_S)
            await socket.send_str("still there")
            assert await socket.receive_str() == "still there"
