"""Runs real etcd members for tests in temporary folders, and proxies that disturb their traffic."""

import asyncio
import base64
import json
import ssl
import tempfile
import urllib.request
from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.rigs.dcs import zookeeper_servers
from tests.rigs.dcs.zookeeper_servers import Proxy
from tests.rigs.places import fast_parent
from tests.rigs.ports import free_port
from tests.rigs.server_process import ServerProcess
from tests.rigs.suites import per_file


class EtcdServer(ServerProcess):
    """One etcd member and its folder. `options` are added to its command line. It listens at `url`
    and at any `listen-client-urls`."""

    def __init__(
        self,
        folder: Path,
        options: Mapping[str, object] | None = None,
        *,
        context: ssl.SSLContext | None = None,
        peer_port: int = 0,
    ) -> None:
        self.name = folder.name
        self.port = free_port()
        self.host = f"127.0.0.1:{self.port}"
        self._context = context
        folder.mkdir()
        self.url = f"{'https' if context else 'http'}://{self.host}"
        peer = f"http://127.0.0.1:{peer_port or free_port()}"
        given = {
            "name": self.name,
            "data-dir": "data",
            "listen-client-urls": self.url,
            "advertise-client-urls": self.url,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": f"{self.name}={peer}",
            "logger": "zap",
            **(options or {}),
        }
        if given["listen-client-urls"] != self.url:
            given["listen-client-urls"] = f"{self.url},{given['listen-client-urls']}"
        super().__init__(folder, ["etcd", *(f"--{k}={v}" for k, v in given.items())])

    def ask(self, path: str, message: Mapping[str, Any], timeout_s: float = 30.0) -> dict[str, Any]:
        """Send a request to etcd's JSON gateway without logging in. A failure raises OSError."""
        data = json.dumps(message).encode()
        with urllib.request.urlopen(
            f"{self.url}/v3/{path}", data, timeout_s, context=self._context
        ) as answer:
            return json.load(answer)

    def is_ready(self) -> bool:
        """Return whether the member serves reads, for which it must be part of a majority."""
        with suppress(OSError):
            self.ask("kv/range", {"key": to_base64("/"), "keys_only": True}, 1.0)
            return True
        return False

    def is_leader(self) -> bool:
        status = self.ask("maintenance/status", {})
        return status["header"]["member_id"] == status.get("leader")

    def member_id(self) -> int:
        return int(self.ask("maintenance/status", {})["header"]["member_id"])


def to_base64(key: str | bytes) -> str:
    """Encode as base64, as the gateway expects."""
    return base64.b64encode(key if isinstance(key, bytes) else key.encode()).decode()


def put(server: EtcdServer, key: str, value: bytes = b"") -> int:
    """Store a key directly in etcd, and return the new revision."""
    answer = server.ask("kv/put", {"key": to_base64(key), "value": to_base64(value)})
    return int(answer["header"]["revision"])


def delete_below(server: EtcdServer, path: str) -> None:
    """Delete all keys below the path directly in etcd."""
    below = {"key": to_base64(f"{path}/"), "range_end": to_base64(f"{path}0")}
    server.ask("kv/deleterange", below)


@contextmanager
def running(
    options: Mapping[str, object] | None = None,
    *,
    context: ssl.SSLContext | None = None,
    wait: bool = True,
) -> Iterator[EtcdServer]:
    """Run a new etcd with one member in a temporary folder."""
    # A single member need not wait for others before it elects itself.
    quick = {"heartbeat-interval": 20, "election-timeout": 200}
    with tempfile.TemporaryDirectory(prefix="pgregent-etcd-", dir=fast_parent()) as folder:
        server = EtcdServer(Path(folder) / "1", {**quick, **(options or {})}, context=context)
        try:
            server.start()
            if wait:
                server.wait_ready()
            yield server
        finally:
            server.kill()


class Peers:
    """Proxies the traffic between members, so that any pair can be partitioned."""

    def __init__(self) -> None:
        self.ports: dict[str, int] = {}
        self._targets: dict[str, int] = {}
        self._ids: dict[str, int] = {}
        self._parted: set[frozenset[int]] = set()
        self._open: dict[asyncio.Task[None], tuple[int, str]] = {}

    async def add(self, name: str, target_port: int) -> asyncio.Server:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await self._serve(name, reader, writer)

        self._targets[name] = target_port
        listener = await asyncio.start_server(serve, "127.0.0.1", 0)
        self.ports[name] = listener.sockets[0].getsockname()[1]
        return listener

    def learn_ids(self, servers: list[EtcdServer]) -> None:
        """Learn the ids under which members introduce themselves."""
        self._ids = {server.name: server.member_id() for server in servers}

    def partition(self, one: str, others: list[str]) -> None:
        """Cut the member `one` off from `others`, in both directions."""
        self._parted = {frozenset((self._ids[one], self._ids[other])) for other in others}
        for task, (sender, to) in self._open.items():
            if self._are_partitioned(sender, to):
                task.cancel()

    def heal(self) -> None:
        self._parted.clear()

    def _are_partitioned(self, sender: int, to: str) -> bool:
        return frozenset((sender, self._ids.get(to, 0))) in self._parted

    async def _serve(
        self, to: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        task = asyncio.current_task()
        assert task is not None
        try:
            head = await reader.readuntil(b"\r\n\r\n")
            sender = _sender(head)
            if self._are_partitioned(sender, to):
                return
            self._open[task] = sender, to
            await self._pass_on(head, to, reader, writer)
        except OSError, asyncio.IncompleteReadError, asyncio.CancelledError:
            pass
        finally:
            self._open.pop(task, None)
            writer.transport.abort()

    async def _pass_on(
        self,
        head: bytes,
        to: str,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        there, back = await asyncio.open_connection("127.0.0.1", self._targets[to])
        back.write(head)

        async def pump(source: asyncio.StreamReader, drain: asyncio.StreamWriter) -> None:
            while chunk := await source.read(65536):
                # etcd reuses the connection of a probe, which names no sender, for Raft's messages.
                if source is reader and self._are_partitioned(_sender(chunk), to):
                    return
                drain.write(chunk)
                await drain.drain()

        pumps = [asyncio.create_task(pump(reader, back)), asyncio.create_task(pump(there, writer))]
        try:
            await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in pumps:
                task.cancel()
            back.transport.abort()

    def stop(self) -> None:
        for task in self._open:
            task.cancel()


def _sender(head: bytes) -> int:
    """Return the id of the member that sent this data; 0 if the data does not contain it."""
    for line in head.split(b"\r\n"):
        name, _, value = line.partition(b": ")
        if name.lower() == b"x-server-from":
            return int(value, 16)
    return 0


@asynccontextmanager
async def ensemble(
    count: int = 3,
    own_options: Mapping[str, Mapping[str, object]] | None = None,
    context: ssl.SSLContext | None = None,
) -> AsyncGenerator[tuple[list[EtcdServer], Peers]]:
    """Run an etcd cluster. Once it has a leader, yield its members and the proxy between them.
    `own_options` has further options for the members, whose names are "1", "2" and so on."""
    peers, real = Peers(), {str(i): free_port() for i in range(1, count + 1)}
    listeners = [await peers.add(name, port) for name, port in real.items()]
    urls = {name: f"http://127.0.0.1:{port}" for name, port in peers.ports.items()}
    cluster = ",".join(f"{name}={url}" for name, url in urls.items())
    servers: list[EtcdServer] = []
    with tempfile.TemporaryDirectory(prefix="pgregent-etcd-", dir=fast_parent()) as folder:
        try:
            for name, port in real.items():
                options = {"initial-advertise-peer-urls": urls[name], "initial-cluster": cluster}
                options |= (own_options or {}).get(name, {})
                place = Path(folder) / name
                servers.append(EtcdServer(place, options, context=context, peer_port=port))
                servers[-1].start()
            for server in servers:
                await asyncio.to_thread(server.wait_ready)
            peers.learn_ids(servers)
            yield servers, peers
        finally:
            for server in servers:
                server.kill()
            for listener in listeners:
                listener.close()
            peers.stop()


def shared() -> EtcdServer:
    """Return the member that the tests of a file share, after deleting all keys."""
    server = per_file.get(running)
    server.ask("kv/deleterange", {"key": to_base64(b"\0"), "range_end": to_base64(b"\0")})
    return server


_ALERT_HEADER, _ALERT_BYTES = b"\x17\x03\x03\x00\x13", 24
"""A close_notify of TLS 1.3, which also tells the server that its client has left."""


class LingeringProxy(Proxy):
    """A proxy that hides a client's disconnect: etcd would drop the client's pending requests."""

    def __init__(self, target_port: int) -> None:
        super().__init__(target_port)
        self._kept: list[asyncio.StreamWriter] = []

    async def _pump(
        self, source: asyncio.StreamReader, drain: asyncio.StreamWriter, gate: asyncio.Event
    ) -> None:
        self._kept.append(drain)
        with suppress(OSError):
            while chunk := await source.read(65536):
                await gate.wait()
                if gate is self.up and chunk[-_ALERT_BYTES:].startswith(_ALERT_HEADER):
                    chunk = chunk[:-_ALERT_BYTES]
                drain.write(chunk)
                await drain.drain()
        await gate.wait()
        if gate is self.down:
            drain.close()

    def stop(self) -> None:
        super().stop()
        for writer in self._kept:
            writer.transport.abort()


def proxy_to(server: ServerProcess, port: int = 0) -> AbstractAsyncContextManager[Proxy]:
    """Run a proxy for this member's clients, which can hold back the traffic in either
    direction."""
    return zookeeper_servers.proxy_to(server, LingeringProxy, port)
