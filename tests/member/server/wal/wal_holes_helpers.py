"""Helpers that test_wal_holes.py shares with other tests."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field


@dataclass
class Cable:
    """A network that carries `left` bytes from the server, and then nothing more."""

    port: int
    left: int
    used_up: asyncio.Event = field(default_factory=asyncio.Event)
    tasks: list[asyncio.Task[None]] = field(default_factory=list[asyncio.Task[None]])

    async def carry(self, to_client: asyncio.StreamWriter, client: asyncio.StreamReader) -> None:
        server, to_server = await asyncio.open_connection("127.0.0.1", self.port)
        self.tasks.append(asyncio.create_task(self._up(client, to_server)))
        while self.left and (data := await server.read(min(65536, self.left))):
            self.left -= len(data)
            to_client.write(data)
            await to_client.drain()
        if not self.left:
            self.used_up.set()
            await asyncio.Event().wait()

    async def _up(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(65536):
            writer.write(data)


@asynccontextmanager
async def cable(port: int, lets_through: int) -> AsyncGenerator[tuple[int, Cable]]:
    made = Cable(port, lets_through)

    def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        made.tasks.append(asyncio.create_task(made.carry(writer, reader)))

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    try:
        yield server.sockets[0].getsockname()[1], made
    finally:
        for task in made.tasks:
            task.cancel()
        server.close()
