"""Tests GET /cluster, for which an agent asks the other agents for the facts that their records in
the DCS do not contain."""

import socket
import ssl
from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from aiohttp import web

from pgregent import __version__
from pgregent.member.api import cluster
from pgregent.member.api.node import Node
from pgregent.member.api.tls import client_context, server_context
from pgregent.member.config.sections.rest import Ctl, RestSecurity
from tests.member.api.cluster_helpers import reports, set_api_url
from tests.rigs.api.members import LOOPBACK, N3, node, primary, served, standby
from tests.rigs.certificates import Authority

PENDING = {"max_connections": ("100", "200")}
TAGS = {"zone": "b"}
REPORTED = {
    "tags": TAGS,
    "pending_restart": True,
    "pending_restart_reason": {"max_connections": {"old_value": "100", "new_value": "200"}},
}


async def reported_fields(subject: Node, tls: ssl.SSLContext | None = None) -> list[dict[str, Any]]:
    """Return the reported fields of n1, n2 and n3 in the subject's GET /cluster."""
    async with (
        served(subject, cluster.routes(subject, tls)) as port,
        aiohttp.ClientSession() as session,
        session.get(f"http://{LOOPBACK}:{port}/cluster") as answer,
    ):
        assert answer.status == 200
        members = (await answer.json())["members"]
    assert [member["name"] for member in members] == ["n1", "n2", "n3"]
    return [{key: member[key] for key in REPORTED if key in member} for member in members]


async def test_all_members_are_queried_for_tags_and_pending_restart() -> None:
    made = primary()
    silent = made.peers["n3"].record
    assert silent is not None
    # It cannot be promoted now, though it is not tagged so.
    made.peers["n3"].record = replace(silent, eligible=False)
    assert await reported_fields(node(made)) == [{}, {}, {"tags": {"nofailover": True}}]
    async with (
        served(node(standby(), pending_restart=PENDING, tags=TAGS)) as two,
        served(node(standby(N3))) as three,
    ):
        set_api_url(made, "n2", two)
        set_api_url(made, "n3", three)
        assert await reported_fields(node(made)) == [{}, REPORTED, {}]


async def nonsense(request: web.Request) -> web.Response:
    return web.Response(text="[1]", content_type="application/json")


async def moved(request: web.Request) -> web.Response:
    raise web.HTTPFound("/elsewhere")


async def elsewhere(request: web.Request) -> web.Response:
    return web.json_response(REPORTED)


@pytest.mark.parametrize("answer", [nonsense, moved])
async def test_an_invalid_response_is_ignored(answer: Any) -> None:
    made = primary()
    app = web.Application()
    app.add_routes([web.get("/patroni", answer), web.get("/elsewhere", elsewhere)])
    runner = web.AppRunner(app)
    await runner.setup()
    try:
        await web.TCPSite(runner, LOOPBACK, 0).start()
        for name in ("n2", "n3"):
            set_api_url(made, name, runner.addresses[0][1])
        assert await reported_fields(node(made)) == [{}, {}, {}]
    finally:
        await runner.cleanup()


async def test_unresponsive_members_are_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    made = primary()
    with socket.create_server((LOOPBACK, 0)) as takes_and_says_nothing:
        port = takes_and_says_nothing.getsockname()[1]
        for name in ("n2", "n3"):
            set_api_url(made, name, port)
        made.peers["n3"].closed = True
        monkeypatch.setattr("pgregent.member.api.cluster.TIMEOUT_S", 0.1)
        assert await reported_fields(node(made)) == [{}, {}, {}]
        takes_and_says_nothing.setblocking(False)
        takes_and_says_nothing.accept()[0].close()
        with pytest.raises(BlockingIOError):
            takes_and_says_nothing.accept()


@pytest.mark.needs("openssl")
async def test_agents_with_tls_are_asked_with_it(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    certificate, key = authority.issue("agent")
    rest = RestSecurity.model_validate(
        {
            "certfile": str(certificate),
            "keyfile": str(key),
            "cafile": str(authority.file),
            "verify_client": "required",
        }
    )
    made = primary()
    two = node(standby(), pending_restart=PENDING, tags=TAGS)
    async with served(two, tls=server_context(rest)) as port:
        set_api_url(made, "n2", port, "https")
        made.peers["n3"].closed = True
        assert await reported_fields(node(made), client_context(rest, Ctl())) == [{}, REPORTED, {}]


async def test_each_member_has_its_own_version_if_it_is_known() -> None:
    state = primary()
    async with (
        served(node(standby()), reports("0.1.0")) as older,
        served(node(standby(N3)), reports(7)) as malformed,
        served(node(state)) as port,
        aiohttp.ClientSession() as session,
    ):
        set_api_url(state, "n2", older)
        set_api_url(state, "n3", malformed)
        async with session.get(f"http://{LOOPBACK}:{port}/cluster") as answer:
            members = (await answer.json())["members"]
    versions = [member.get("pgregent_version", "absent") for member in members]
    assert versions == [__version__, "0.1.0", "absent"]
