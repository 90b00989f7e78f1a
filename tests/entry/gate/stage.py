"""Small TCP servers and clients around a gate that runs in the test's process."""

import asyncio
import contextlib
import os
import struct
from collections.abc import Awaitable, Callable
from typing import Any

from pgregent.core.routing.routes import Address
from pgregent.entry.gate.proxy import protocol
from pgregent.entry.gate.proxy.server import Gate
from pgregent.entry.route_table import Port
from tests.rigs.waiting import LIMIT_S

LOOPBACK = "127.0.0.1"
SSL_REQUEST = struct.pack("!II", 8, 80877103)
TLS_RECORD = b"\x16\x03\x01" + struct.pack("!H", 1561) + bytes(1561)


async def within(work: Awaitable[Any]) -> Any:
    async with asyncio.timeout(LIMIT_S):
        return await work


def rw_address(gate: Gate) -> Address:
    return _address(gate, Port.RW)


def ro_address(gate: Gate) -> Address:
    return _address(gate, Port.RO)


def _address(gate: Gate, port: Port) -> Address:
    return next(one.getsockname()[:2] for one, its in gate._listeners.items() if its is port)


def startup(user: str = "x") -> bytes:
    body = struct.pack("!I", 196608) + f"user\0{user}\0\0".encode()
    return struct.pack("!I", len(body) + 4) + body


def message(kind: str, body: bytes) -> bytes:
    return kind.encode() + struct.pack("!I", len(body) + 4) + body


def kind(packet: bytes) -> protocol.Kind | None:
    parsed = protocol.parse(packet)
    return parsed.kind if parsed else None


class Fake:
    """A TCP server that welcomes a StartupMessage as PostgreSQL does, then echoes. Other
    behaviours: "silent" answers nothing, "closes" hangs up, "starting" says that it is starting
    up, "rejects" that the password is wrong, "refuses TLS" answers an SSLRequest with "no" and
    "has no TLS" then goes on, "takes TLS" says "S" to a whole first record or an SSLRequest, "deaf"
    welcomes and then reads nothing, "frozen" does not even close a connection."""

    def __init__(self, name: str = "", behaviour: str = "echo") -> None:
        self.name = name
        self.behaviour = behaviour
        self.connections = 0
        self.received: list[bytes] = []
        self.writers: set[asyncio.StreamWriter] = set()
        self._stopped = asyncio.Event()
        self.key = struct.pack("!I", 4711) + os.urandom(32)

    async def start(self, port: int = 0) -> Fake:
        self._server = await asyncio.start_server(self._serve, LOOPBACK, port, backlog=2000)
        self.address: Address = self._server.sockets[0].getsockname()
        return self

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        self.writers.add(writer)
        try:
            await self._talk(reader, writer)
        except OSError, asyncio.IncompleteReadError:
            pass
        finally:
            self.writers.discard(writer)
            writer.close()

    async def _talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self.behaviour == "closes":
            return
        if self.behaviour == "frozen":
            await self._stopped.wait()
            return
        first = await reader.read(1000)
        self.received.append(first)
        if self.behaviour == "silent":
            await reader.read()
            return
        if self.behaviour == "refuses TLS" and first == SSL_REQUEST:
            writer.write(b"N")
            await reader.read()
            return
        if self.behaviour == "has no TLS" and first == SSL_REQUEST:
            writer.write(b"N")
            first = await reader.read(1000)
        if self.behaviour == "takes TLS":
            if first != SSL_REQUEST:
                await reader.readexactly(len(TLS_RECORD) - len(first))
            writer.write(b"S")
            await reader.read()
            return
        if self.behaviour == "starting":
            writer.write(message("E", b"SFATAL\0C57P03\0Mstarting up\0\0"))
            return
        if self.behaviour == "rejects":
            writer.write(message("E", b"SFATAL\0C28P01\0Mwrong password\0\0"))
            return
        if kind(first) is not protocol.Kind.STARTUP:
            return
        writer.write(message("R", bytes(4)) + message("S", f"name\0{self.name}\0".encode()))
        # In pieces, as TCP may do it.
        for part in (message("K", self.key)[:7], message("K", self.key)[7:], message("Z", b"I")):
            await writer.drain()
            await asyncio.sleep(0)
            writer.write(part)
        if self.behaviour == "deaf":
            await asyncio.Event().wait()
        while data := await reader.read(65536):
            self.received.append(data)
            writer.write(data)
            await writer.drain()
        if not writer.is_closing():
            writer.write(b"BYE")
            await writer.drain()

    async def stop(self) -> None:
        self._server.close()
        self._stopped.set()
        for writer in tuple(self.writers):
            writer.transport.abort()


class Raw:
    """A client that speaks bytes."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    async def until(self, end: bytes) -> bytes:
        return await within(self.reader.readuntil(end))

    async def welcome(self) -> str:
        """Wait until a Fake accepts the session; return its name."""
        greeting = await self.until(message("Z", b"I"))
        return greeting.split(b"name\0")[1].split(b"\0")[0].decode()

    async def echoes(self) -> bool:
        """Whether the session with a Fake still works."""
        self.writer.write(b"still here")
        return await within(self.reader.read(100)) == b"still here"

    async def closed(self) -> bool:
        """Read up to the end of the connection."""
        with contextlib.suppress(ConnectionError):
            await within(self.reader.read())
        return True


class Stage:
    """A gate, and what a test opened around it."""

    def __init__(self, gate: Gate, exits: contextlib.AsyncExitStack) -> None:
        self.gate = gate
        self._exits = exits

    async def fake(self, name: str = "", behaviour: str = "echo", port: int = 0) -> Fake:
        fake = await Fake(name, behaviour).start(port)
        self._exits.push_async_callback(fake.stop)
        return fake

    async def raw(self, first: bytes | None = None, ro: bool = False) -> Raw:
        return await self.raw_at(ro_address(self.gate) if ro else rw_address(self.gate), first)

    async def raw_at(self, address: Address, first: bytes | None = None) -> Raw:
        reader, writer = await asyncio.open_connection(*address)
        self._exits.callback(writer.close)
        writer.write(startup() if first is None else first)
        return Raw(reader, writer)


Staging = Callable[..., Awaitable[Stage]]
