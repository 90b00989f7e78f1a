"""Tests that encrypted answers pass between this release and 0.7, whose form binds no status."""

import asyncio
import os
import sys

import pytest

from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.client.client import Client
from pgregent.common.ports.keyring import Secrets
from pgregent.member.api.signed import wal
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.ports import free_ports
from tests.rigs.releases import PREVIOUS, source_of
from tests.rigs.waiting import LIMIT_S

pytestmark = [pytest.mark.needs("git"), pytest.mark.slow]

KEY = derive_keys(Secrets(scope="demo", replication="two", superuser="one")).member
OLD_AGENT = """
import asyncio, sys
from aiohttp import web
from pgregent.api.forward import SignedClient
from pgregent.api.signed import wal

async def read(*_):
    return 2, b"of the old release"

async def main(url, port, key):
    keys = bytes.fromhex(key)
    app = web.Application()
    app.add_routes(wal.routes(keys, read))
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", int(port)).start()
    print(await wal.fetch_wal(SignedClient(keys, None), url, 1, 0, 8192), flush=True)
    await asyncio.to_thread(sys.stdin.read)

asyncio.run(main(*sys.argv[1:]))
"""


async def read(*_: int) -> tuple[int, bytes]:
    return 3, b"of this release"


async def test_wal_passes_in_both_directions() -> None:
    source = source_of(PREVIOUS)
    (old_port,) = free_ports(1)
    async with served(node(primary()), wal.routes(KEY, read)) as port:
        old = await asyncio.create_subprocess_exec(
            *(sys.executable, "-c", OLD_AGENT),
            *(f"http://{LOOPBACK}:{port}/patroni", str(old_port), KEY.hex()),
            env=os.environ | {"PYTHONPATH": str(source)},
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        try:
            assert old.stdout is not None
            async with asyncio.timeout(LIMIT_S):
                assert await old.stdout.readline() == b"(3, b'of this release')\n"
            url = f"http://{LOOPBACK}:{old_port}/patroni"
            found = await wal.fetch_wal(Client(KEY, None), url, 1, 0, 8192)
            assert found == (2, b"of the old release")
        finally:
            await old.communicate(b"")
