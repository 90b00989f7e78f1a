"""Reaches the Unix socket of a member's PostgreSQL through the API server. The sessions are those
of the pod's own user, so they need no password."""

import asyncio
import tempfile
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, closing, suppress

from pgregent.core.errors import Unavailable
from pgregent.postgres.connections import sql
from pgregent.setup.kubernetes.api_server import ApiServer, Program

_PORT = 5432
_SOCKET = f".s.PGSQL.{_PORT}"
_CHUNK = 65536
_RELAY = f"""
import os, select, socket, sys
server = socket.socket(socket.AF_UNIX)
if server.connect_ex("/var/run/postgresql/{_SOCKET}"):
    sys.exit()
other = {{0: server.makefile("wb"), server.fileno(): sys.stdout.buffer}}
while ready := select.select(list(other), [], [], 600)[0]:
    for source in ready:
        other[source].write(os.read(source, {_CHUNK}) or sys.exit())
        other[source].flush()
"""
"""It runs in the member's pod, which may be of any release, and ends by itself if it is idle."""


@asynccontextmanager
async def open_tunnel(api: ApiServer, pod: str) -> AsyncGenerator[sql.Server]:
    """Yield a local address of the pod's server. If the pod cannot be reached, logins fail."""
    relays: list[asyncio.Task[None]] = []

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(Unavailable):
            async with api.start(pod, ("python", "-ISc", _RELAY), has_input=True) as program:
                relays.append(asyncio.create_task(_send(reader, program)))
                await program.follow(writer.write)

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        relays.append(asyncio.create_task(relay(reader, writer)))

    with tempfile.TemporaryDirectory() as directory:
        listener = await asyncio.start_unix_server(accept, f"{directory}/{_SOCKET}")
        try:
            yield sql.Server(directory, _PORT)
        finally:
            listener.close()
            for task in relays:
                task.cancel()
            await asyncio.gather(*relays, return_exceptions=True)


async def _send(reader: asyncio.StreamReader, program: Program) -> None:
    while data := await reader.read(_CHUNK):
        await program.send(data)
