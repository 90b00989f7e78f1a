"""With a member's file, a command asks that member's agent for the others, or else the DCS."""

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from pgregent.common.adapters.dcs.local import LocalDcs
from pgregent.core.codec import Keys, encode
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation
from pgregent.operations.client.target import find_target
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.api.statuses import status_json

DCS_OK = {"ok": True, "why": "", "lost": ""}
PRINT_MODULES = """
import atexit, sys
atexit.register(lambda: print(*sys.modules, file=sys.stderr))
from pgregent.cli.main import main
main()
"""


@asynccontextmanager
async def member_file(place: Path, changes: dict[str, Any]) -> AsyncIterator[Path]:
    """Yield the file of n1, whose agent knows n2. The DCS knows only n3."""

    async def respond(request: web.Request) -> web.Response:
        own = status_json()["members"][0]
        members = [own | {"name": name, "api_url": url} for name in ("n1", "n2")]
        usual = {"name": "n1", "scope": "demo", "dcs": DCS_OK, "members": members}
        return web.json_response(status_json(**usual | changes))

    async with served(node(primary()), [web.get("/pgregent/status", respond)]) as port:
        url = f"http://{LOOPBACK}:{port}/patroni"
        record = Record(Incarnation(name="n3", id="c"), 1, PgState.STANDBY, api_url=url)
        dcs = await LocalDcs.open(place / "dcs")
        await dcs.put(Keys("/service/demo/pgregent").member("n3"), encode(record))
        await dcs.close()
        roles = {r: {"username": r, "password": "secret"} for r in ("superuser", "replication")}
        server = {"listen": LOOPBACK, "data_dir": str(place / "data"), "authentication": roles}
        document = {
            "scope": "demo",
            "name": "n1",
            "local": {"path": str(place / "dcs")},
            "restapi": {"listen": f"{LOOPBACK}:{port}"},
            "postgresql": server,
        }
        (file := place / "n1.yml").write_text(json.dumps(document))
        yield file


@pytest.mark.parametrize(
    ("changes", "found"),
    [
        ({}, {"n1", "n2"}),
        ({"dcs": DCS_OK | {"ok": False}}, {"n1", "n2", "n3"}),
        ({"dcs": DCS_OK | {"lost": "waiting for n2"}}, {"n1", "n2", "n3"}),
        ({"scope": "other"}, {"n1", "n2", "n3"}),
        ({"name": "stranger"}, {"n1", "n3"}),
        ({"version": "0.6.0"}, {"n1", "n3"}),
    ],
)
async def test_the_dcs_is_read_unless_the_own_agent_follows_it(
    tmp_path: Path, changes: dict[str, Any], found: set[str]
) -> None:
    async with member_file(tmp_path, changes) as file:
        target = await asyncio.to_thread(find_target, None, str(file))
    assert target.agents.keys() == found


async def test_list_loads_no_client_for_the_dcs(tmp_path: Path) -> None:
    async with member_file(tmp_path, {}) as file:
        command = [sys.executable, "-c", PRINT_MODULES, "-c", file, "list"]
        done = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "| n2 " in done.stdout
    loaded = set(done.stderr.split())
    assert "pgregent.cli.list" in loaded
    assert not loaded & {"pgregent.common.adapters.dcs", "aiohttp", "psycopg", "rich.console"}
