"""Helpers that test_haproxy.py shares with other tests."""

import asyncio
import contextlib
import ctypes
import json
import shutil
import signal
import ssl
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from pgregent.common.adapters.peers.auth import derive_key
from pgregent.common.adapters.peers.channel import PeerChannel
from pgregent.core.codec import encode
from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet
from pgregent.entry.haproxy import Entry, Node, render
from pgregent.entry.haproxy_runtime import Runtime
from tests.rigs.places import make_directory
from tests.rigs.ports import free_ports
from tests.rigs.waiting import LIMIT_S, eventually

LOOPBACK = "127.0.0.1"
DOWN, UP, STOPPING = "0", "2", "3"
SECRET, SCOPE = "a secret of the tests", "demo"
_libc = ctypes.CDLL(None)


def _die_with_tests() -> None:
    _libc.prctl(1, signal.SIGKILL)


def spawn(command: list[str], log: Path) -> subprocess.Popen[bytes]:
    with log.open("ab") as out:
        return subprocess.Popen(
            command,
            stdout=out,
            stderr=out,
            preexec_fn=_die_with_tests,  # noqa: PLW1509 (HAProxy must not outlive the tests)
        )


def end(process: subprocess.Popen[bytes], number: signal.Signals = signal.SIGKILL) -> None:
    process.send_signal(number)
    process.wait(LIMIT_S)


class Member:
    """A stand-in for PostgreSQL and its agent: sends its name, answers checks, publishes."""

    tls: ssl.SSLContext | None = None
    """What the agent's port is served with."""

    def __init__(self, name: str, port: int, api_port: int, start: float) -> None:
        self.name, self.port, self.api_port = name, port, api_port
        self.answers = {"primary": 503, "replica": 503, "liveness": 200}
        self.sessions: set[asyncio.StreamWriter] = set()
        self.greeted = 0
        self.is_frozen = False
        self.me = Incarnation(name=name, id="1")
        self.record = Record(self.me, 1, PgState.STANDBY, host=LOOPBACK, port=port)
        self._beat = int(start * 1000)
        self._pulse: asyncio.Task[None] | None = None
        self._runner: web.AppRunner | None = None

    async def start(self, host: str = LOOPBACK) -> None:
        self._host = host
        self._server = await asyncio.start_server(self._greet, host, self.port, backlog=1000)
        await self.start_agent()

    async def _greet(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.greeted += 1
        self.sessions.add(writer)
        if self.is_frozen:
            return
        try:
            writer.write(f"{self.name}\n".encode())
            await reader.read()
        except OSError:
            pass
        finally:
            self.sessions.discard(writer)
            writer.close()

    async def start_agent(self) -> None:
        self.channel = PeerChannel(self.name, derive_key(SECRET, SCOPE), lambda _: None)
        app = web.Application()
        app.add_routes([*self.channel.routes(), web.route("OPTIONS", "/{path}", self._answer)])
        self._runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
        await self._runner.setup()
        site = web.TCPSite(
            self._runner, self._host, self.api_port, reuse_address=True, ssl_context=self.tls
        )
        await site.start()
        await self.channel.start()
        self._pulse = asyncio.create_task(self._beats())

    async def _answer(self, request: web.Request) -> web.Response:
        return web.Response(status=self.answers[request.match_info["path"]])

    async def _beats(self) -> None:
        while True:
            self.publish()
            await asyncio.sleep(0.1)

    def publish(self, **changes: Any) -> None:
        """Publish the record with these changes, as an agent does ten times a second."""
        self._beat += 1
        self.record = replace(self.record, beat=self._beat, **changes)
        self.channel.publish(encode(self.record))

    async def stop_agent(self) -> None:
        if self._runner is not None and self._pulse is not None:
            self._pulse.cancel()
            await self.channel.close()
            await self._runner.cleanup()
            self._runner = None

    async def stop(self) -> None:
        await self.stop_agent()
        self._server.close()
        for writer in tuple(self.sessions):
            writer.transport.abort()


@dataclass
class Cluster:
    """Two members, HAProxy, and the watcher if it was started."""

    one: Member
    two: Member
    entry: Entry
    folder: Path
    seq: int = 0
    haproxy_options: tuple[str, ...] = ()
    haproxy: subprocess.Popen[bytes] | None = None
    watch: subprocess.Popen[bytes] | None = None

    @property
    def nodes(self) -> list[Node]:
        return [
            Node(name=m.name, host=LOOPBACK, port=m.port, api_host=LOOPBACK, api_port=m.api_port)
            for m in (self.one, self.two)
        ]

    def log(self) -> str:
        return (self.folder / "log").read_text()

    def start_haproxy(self, text: str | None = None) -> None:
        config = self.folder / "haproxy.cfg"
        config.write_text(text or render(self.nodes, self.entry))
        command = ["haproxy", *self.haproxy_options, "-db", "-f", str(config)]
        self.haproxy = spawn(command, self.folder / "log")

    def start_watch(self, site: str = "") -> None:
        code = (
            "import json, sys\n"
            "from pgregent.entry.haproxy import Node\n"
            "from pgregent.entry.watchers.haproxy import run_watch\n"
            "nodes = [Node(**node) for node in json.loads(sys.argv[1])]\n"
            f"run_watch(nodes, {derive_key(SECRET, SCOPE)!r}, sys.argv[2], site={site!r})\n"
        )
        nodes = json.dumps([asdict(node) for node in self.nodes])
        command = [sys.executable, "-c", code, nodes, self.entry.socket]
        self.watch = spawn(command, self.folder / "log")

    def register(self, term: int, primary: Member, *, electing: bool = False) -> Register:
        """The next register."""
        self.seq += 1
        sync_set = SyncSet(primary=primary.me, k=1, members=(self.one.me, self.two.me))
        return Register(
            seq=self.seq,
            round=term,
            term=term,
            primary=primary.me,
            sync_sets=(sync_set,),
            electing=electing,
            system_id="1",
            terms=(),
        )

    def begin(self) -> None:
        """Member one is the serving primary of term 1, in its record and in its health check."""
        self.one.answers["primary"] = self.two.answers["replica"] = 200
        register = self.register(1, self.one)
        self.one.publish(register=register, state=PgState.PRIMARY, serving=True)
        self.two.publish(register=register, streaming=True)

    def elect(self, term: int = 2) -> None:
        """Member two is elected; nobody serves yet."""
        register = self.register(term, self.two)
        self.two.publish(register=register, streaming=False)

    def open(self) -> None:
        """Member two serves."""
        self.two.publish(state=PgState.PRIMARY, serving=True)

    async def _until_states(
        self, what: str, listener: str, holds: Callable[[dict[str, str]], bool]
    ) -> None:
        """Wait until the operational states of the listener's servers, by name, are as wanted."""

        async def check() -> bool:
            lines = await Runtime(socket=self.entry.socket).run([f"show servers state {listener}"])
            return holds({line.split()[3]: line.split()[5] for line in lines[2:]})

        try:
            await eventually(what, check, ignoring=Unavailable)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log()}") from None

    async def has_state(self, name: str, wanted: str) -> None:
        """Wait until the primary listener's server is in this operational state."""
        what = f"{name} is in state {wanted}"
        await self._until_states(what, "primary", lambda states: states.get(name) == wanted)

    async def servers_up(self, listener: str, wanted: set[str]) -> None:
        """Wait until these members, and no others, are up in the listener."""
        await self._until_states(
            f"{wanted} are up in {listener}",
            listener,
            lambda states: {n for n in states if states[n] == UP and ":" not in n} == wanted,
        )

    async def settled(self, name: str, *, listener: str = "primary", watched: bool = False) -> None:
        """New sessions reach `name`, and the watcher, if running, has filled its table."""

        async def has_table() -> bool:
            return (
                len(await Runtime(socket=self.entry.socket).run(["show table watch"])) > 1
            ) is watched

        await eventually(f"HAProxy is watched: {watched}", has_table, ignoring=Unavailable)
        await self.servers_up(listener, {name})

    async def ready(self, *, watched: bool = True) -> None:
        """Everything runs, and member one is the primary."""
        self.begin()
        self.start_haproxy()
        if watched:
            self.start_watch()
        await self.settled("n1", watched=watched)

    def stop(self) -> None:
        for process in (self.watch, self.haproxy):
            if process is not None and process.poll() is None:
                end(process)


@pytest.fixture
def folder() -> Iterator[Path]:
    path = make_directory("haproxy-")
    yield path
    shutil.rmtree(path)


@pytest.fixture
async def cluster(folder: Path) -> AsyncIterator[Cluster]:
    ports = free_ports(9)
    one, two = (Member(f"n{i + 1}", ports[i], ports[2 + i], time.time()) for i in range(2))
    entry = Entry(
        port=ports[4],
        ro_port=ports[5],
        stats_ports=(ports[6], ports[7]),
        check_port=ports[8],
        socket=str(folder / "admin.sock"),
    )
    made = Cluster(one, two, replace(entry, hold=LIMIT_S), folder)
    try:
        await one.start()
        await two.start()
        yield made
    finally:
        made.stop()
        await one.stop()
        await two.stop()


@dataclass
class Client:
    """A session: who greeted it."""

    name: str
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def ended(self, seconds: float = LIMIT_S) -> None:
        """Wait until the server side has hung up."""
        async with asyncio.timeout(seconds):
            with contextlib.suppress(OSError):
                await self.reader.read()

    def open(self) -> bool:
        return not self.reader.at_eof()


async def connect(port: int, *, host: str = LOOPBACK, to: str = LOOPBACK) -> Client:
    """A session of the client `host`, which speaks first as clients of PostgreSQL do."""
    async with asyncio.timeout(LIMIT_S):
        reader, writer = await asyncio.open_connection(to, port, local_addr=(host, 0))
        writer.write(b"hello")
        with contextlib.suppress(OSError):
            name = (await reader.readline()).decode().strip()
            return Client(name, reader, writer)
    return Client("", reader, writer)


async def ask(port: int, *, host: str = LOOPBACK, to: str = LOOPBACK) -> str:
    client = await connect(port, host=host, to=to)
    client.writer.close()
    return client.name
