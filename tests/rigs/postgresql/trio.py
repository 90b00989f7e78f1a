"""Gives tests one interface to three servers: real ones with their guards, or simulated ones."""

import asyncio
import contextlib
import itertools
import os
import pwd
import signal
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.atomic_files import Owner
from pgregent.core.errors import Unavailable
from pgregent.core.events import Promoted, Sealed
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.observation import Postgres
from pgregent.core.types.register import Incarnation
from pgregent.member.server.datadir import roles
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import BootstrapSettings
from pgregent.postgres.connections import sql
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.node import Guard, Node
from tests.rigs.sim.port import Port
from tests.rigs.sim.world import Proc, Task, Work
from tests.rigs.waiting import LIMIT_S, eventually

NAMES = ("n1", "n2", "n3")
SERVERS_END_AFTER = 600.0
"""The seconds after which the guards stop their servers, in case the tests have been killed."""


@dataclass
class Write:
    """A client's commit. `acked` is true once it was acknowledged without a warning."""

    number: int
    acked: bool = False


class Trio(ABC):
    """The servers n1, n2 and n3; none has a data directory yet."""

    servers: Mapping[str, LocalServer | FakeServer]
    deadline: float | None = None

    @abstractmethod
    def upstream(self, name: str) -> Upstream:
        """Return the address with which other servers replicate from this one."""

    @abstractmethod
    async def make_primary(self, name: str) -> None:
        """Start this server as a writable primary, from a data directory fresh from initdb."""

    @abstractmethod
    async def prepare(self, name: str) -> None:
        """Create the roles and the table on a new primary, whose `synchronous_standby_names` is
        empty."""

    @abstractmethod
    async def write(self, name: str) -> Write:
        """Commit a row. Return once it is acknowledged, or is in the WAL and waits for standbys."""

    @abstractmethod
    async def held(self, name: str) -> set[int]:
        """Return the numbers of the writes in a running server's WAL. Do not use this on a primary
        with waiting commits, which its readers do not see."""

    @abstractmethod
    async def eventually[T](self, what: str, check: Callable[[], Awaitable[T]]) -> T:
        """Repeat `check` until its result is true, and return that result."""

    async def has_all_of(self, name: str, other: str) -> None:
        """Wait until a standby that streams has received every write of the other server."""

        async def same() -> bool:
            return await self.held(name) == await self.held(other)

        await self.eventually(f"{name} has all of {other}", same)

    async def acknowledged(self, name: str, count: int = 5) -> set[int]:
        """Commit `count` rows, and return their numbers once all are acknowledged. That can take a
        moment if a standby is busy."""
        writes = [await self.write(name) for _ in range(count)]

        async def all_are() -> bool:
            return all(write.acked for write in writes)

        await self.eventually(f"{count} commits are acknowledged", all_are)
        return {write.number for write in writes}


# Real servers


class RealTrio(Trio):
    """Three real servers with their guards. Create it with `real_trio`, which cleans up."""

    def __init__(self, root: Path, bin_dir: Path, template: Path) -> None:
        self._template = template
        self._numbers = itertools.count(1)
        self._clients: list[asyncio.Task[None]] = []
        stat = template.stat()
        self._owner = Owner(uid=stat.st_uid, gid=stat.st_gid) if os.geteuid() == 0 else None
        self.deadline = time.clock_gettime(time.CLOCK_BOOTTIME) + SERVERS_END_AFTER
        self._real = {
            name: server_alone(self._config(root / name, name, bin_dir), fetch_wal=self._fetch_wal)
            for name in NAMES
        }
        self.servers = self._real

    async def _fetch_wal(self, name: str, *part: int) -> tuple[int, bytes]:
        return await self._real[name].read_wal(*part)

    def _config(self, folder: Path, name: str, bin_dir: Path) -> ServerConfig:
        folder.mkdir()
        if self._owner is not None:
            os.chown(folder, self._owner.uid, self._owner.gid)
        config = ServerConfig(
            name=name,
            data_dir=folder / "data",
            bin_dir=bin_dir,
            log_file=folder / "postgresql.log",
            listen_host="127.0.0.1",
            port=free_port(),
            superuser=pg.ADMIN,
            replication=sql.Credentials(user="replicator", password="r'e p"),
            owner=self._owner,
            user=None if self._owner is None else pwd.getpwuid(self._owner.uid).pw_name,
            parameters={
                "fsync": "off",
                "shared_buffers": "16MB",
                "max_wal_size": "256MB",
                "unix_socket_directories": "",
            },
            bootstrap=BootstrapSettings(initdb=("--no-sync",)),
        )
        config.state_dir.mkdir(mode=0o711)
        return config

    def upstream(self, name: str) -> Upstream:
        return Upstream(
            name=name, host="127.0.0.1", port=self._real[name].config.port, api_url=name
        )

    async def make_primary(self, name: str) -> None:
        server = self._real[name]
        pg.copy_tree(self._template, server.config.data_dir)
        await server.start("", "", None, False, self.deadline)
        await self.prepare(name)

    async def prepare(self, name: str) -> None:
        roles.request_creation(self._real[name].config.data_dir, self._owner)
        await self._real[name].ensure_roles()
        async with self._session(name) as conn:
            await conn.execute("CREATE TABLE writes (number int)")

    @asynccontextmanager
    async def _session(self, name: str) -> AsyncGenerator[sql.Connection]:
        conn = await self._connect(name)
        try:
            yield conn
        finally:
            await sql.close(conn)

    async def _connect(self, name: str) -> sql.Connection:
        address = sql.Server("127.0.0.1", self._real[name].config.port)
        settings = {"search_path": "public"}
        return await sql.connect(
            address, pg.ADMIN, timeout=5, application_name="client", settings=settings
        )

    async def write(self, name: str) -> Write:
        write, conn = Write(next(self._numbers)), await self._connect(name)
        pid = conn.info.backend_pid
        client = asyncio.create_task(self._commit(conn, write))
        self._clients.append(client)
        async with self._session(name) as monitor:

            async def settled() -> bool:
                query = "SELECT wait_event FROM pg_stat_activity WHERE pid = %s"
                row = await (await monitor.execute(query, (pid,))).fetchone()
                return client.done() or (row is not None and row["wait_event"] == "SyncRep")

            await self.eventually("the commit waits, or is done", settled)
        return write

    async def _commit(self, conn: sql.Connection, write: Write) -> None:
        warnings: list[str] = []
        conn.add_notice_handler(lambda notice: warnings.append(notice.message_primary or ""))
        try:
            await conn.execute("INSERT INTO writes VALUES (%s)", (write.number,))
            write.acked = not warnings
        except psycopg.OperationalError:
            pass  # Its server has ended.
        finally:
            await sql.close(conn)

    async def held(self, name: str) -> set[int]:
        async def replayed() -> bool:
            seen = await self.servers[name].observe()
            return seen.position is not None and seen.replay_lsn >= seen.position.lsn

        await self.eventually(f"{name} has replayed its WAL", replayed)
        async with self._session(name) as conn:
            cursor = await conn.execute("SELECT number FROM writes")
            return {int(row["number"]) for row in await cursor.fetchall()}

    async def eventually[T](self, what: str, check: Callable[[], Awaitable[T]]) -> T:
        return await pg.eventually(what, check)

    async def open(self) -> None:
        """Start the guards."""
        await asyncio.gather(*(s.open(lambda why, **_: None) for s in self._real.values()))

    async def close(self) -> None:
        """Stop the guards and their servers."""
        await asyncio.gather(*(end(server) for server in self._real.values()))
        if self._clients:
            await asyncio.wait(self._clients, timeout=5)


async def end(server: LocalServer) -> None:
    pids = [pid for pid in server.processes() if pid is not None]
    try:
        async with asyncio.timeout(LIMIT_S):
            await server.quit()
        await eventually("the guard ends", lambda: not any(map(_runs, pids)))
    except Unavailable, TimeoutError, AssertionError:
        await server.close()
    finally:
        _kill(pids)


def _runs(pid: int) -> bool:
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False
    return stat.rsplit(")", 1)[1].split()[0] != "Z"


def _kill(pids: list[int]) -> None:
    below = [pid for parent in pids if _runs(parent) for pid in (parent, *pg.descendants(parent))]
    for pid in below:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


@asynccontextmanager
async def real_trio(bin_dir: Path) -> AsyncGenerator[RealTrio]:
    """Yield three real servers in a temporary folder. Stop and remove them afterwards."""
    bin_dir, template, owner = await asyncio.to_thread(pg.template_of, bin_dir)
    with pg.folder(owner) as root:
        trio = RealTrio(root, bin_dir, template)
        try:
            await trio.open()
            yield trio
        finally:
            await trio.close()


# Simulated servers


class FakeServer:
    """A simulated server with the methods of `LocalServer`. A call advances the simulated time
    until its work is done."""

    def __init__(self, node: Node) -> None:
        self.node, self._port = node, Port(node)

    async def _do(self, work: Work) -> Any:
        world, ended = self.node.world, list[tuple[Any, Exception | None]]()
        Task(world, Proc("test"), work, lambda value, error: ended.append((value, error)))
        if not ended and not world.run(world.now + 600.0, lambda: bool(ended)):
            raise AssertionError(f"not done: {self.node.cluster_.transcript()}")
        value, error = ended[0]
        if error is not None:
            raise error
        return value

    async def observe(self) -> Postgres:
        if self.node.server is None:
            self._port.gone()
        return self._port.look()

    async def start(
        self,
        label: str,
        names: str,
        upstream: Upstream | None,
        standby: bool,
        deadline: float | None,
    ) -> None:
        source = upstream.name if upstream is not None else None
        await self._do(self._port.start(label, names, source, standby, deadline))

    async def stop(self, immediate: bool, hands_over: bool = False) -> None:
        await self._do(self._port.stop(immediate))

    async def follow(self, label: str, names: str, upstream: Upstream) -> None:
        await self._do(self._port.follow(label, names, upstream.name))

    async def seal(self, round_: int, names: str) -> Sealed:
        return await self._do(self._port.seal(round_, names))

    async def read_wal_end(self, round_: int) -> Sealed:
        return await self._do(self._port.read_wal_end(round_))

    async def complete_wal(self, round_: int, names: str, source: Upstream, until: int) -> Sealed:
        self.node.cluster_[source.name].start_agent()
        return await self._do(self._port.complete_wal(round_, names, source.name, until))

    async def promote(self, term: int, names: str) -> Promoted:
        # The checker wants to know who was elected.
        self.node.checker.appointed[term] = self.node.store.incarnation
        return await self._do(self._port.promote(term, names))

    async def apply_names(self, names: str, checkpoint: bool, all_walsenders: bool = False) -> None:
        await self._do(self._port.apply_names(names, checkpoint, all_walsenders))

    async def barrier(self, names: str) -> None:
        await self._do(self._port.barrier(names))

    async def admit(self) -> None:
        await self._do(self._port.admit())

    async def checkpoint(self, hands_over: bool = False) -> None:
        await self._do(self._port.checkpoint())

    async def keep_slots(self, members: tuple[str, ...]) -> None:
        await self._do(self._port.keep_slots(members))

    async def initdb(self) -> str:
        return await self._do(self._port.initdb())

    async def rewind(self, source: Upstream) -> None:
        await self._do(self._port.rewind(source.name))

    async def prepare_clone(self, source: Upstream) -> None:
        await self._do(self._port.prepare_clone(source.name))

    async def clone(self, source: Upstream) -> None:
        await self._do(self._port.clone(source.name))


class FakeTrio(Trio):
    """Three simulated servers with their guards, but without running agents."""

    def __init__(self, seed: int) -> None:
        self.cluster = Cluster(seed)
        self.world = self.cluster.world
        for node in self.cluster.nodes.values():
            node.guard = Guard(node)
            node.store = node.stranger()
        self.servers = {name: FakeServer(node) for name, node in self.cluster.nodes.items()}

    def upstream(self, name: str) -> Upstream:
        return Upstream(name=name, host=name, port=5432)

    async def make_primary(self, name: str) -> None:
        await self.servers[name].initdb()
        await self.servers[name].start("", "", None, False, None)

    async def prepare(self, name: str) -> None:
        pass

    async def write(self, name: str) -> Write:
        write = Write(self.cluster.checker.new_write())
        server = self.cluster[name].server
        assert server is not None

        def acknowledged() -> None:
            write.acked = True

        assert server.commit(write.number, acknowledged)
        self.world.run(self.world.now + 1.0, lambda: write.acked)
        return write

    async def held(self, name: str) -> set[int]:
        return self.cluster[name].disk.writes()

    async def eventually[T](self, what: str, check: Callable[[], Awaitable[T]]) -> T:
        until = self.world.now + 15.0
        while self.world.now < until:
            if result := await check():
                return result
            self.world.run(self.world.now + 0.01)
        raise AssertionError(f"{what}: not in time\n{self.cluster.transcript()}")


@asynccontextmanager
async def fake_trio(seed: int) -> AsyncGenerator[Trio]:
    """Yield three simulated servers. Afterwards, assert that no invariant was violated."""
    trio = FakeTrio(seed)
    yield trio
    assert trio.cluster.checker.violations == []


# Helpers for the tests


async def real_standbys(trio: Trio) -> tuple[LocalServer, LocalServer, LocalServer]:
    """Make n1 a primary from which n2 and n3 stream; returns the three real servers."""
    await trio.make_primary("n1")
    n1, n2, n3 = (trio.servers[name] for name in NAMES)
    assert isinstance(n1, LocalServer)
    assert isinstance(n2, LocalServer) and isinstance(n3, LocalServer)
    await n1.keep_slots(("n2", "n3"))
    for name, server in (("n2", n2), ("n3", n3)):
        await server.clone(trio.upstream("n1"))
        await server.start(
            label(name), placeholder_names(), trio.upstream("n1"), True, trio.deadline
        )

    async def both_stream() -> bool:
        return (await n2.observe()).streaming and (await n3.observe()).streaming

    await trio.eventually("both stream", both_stream)
    return n1, n2, n3


def label(name: str) -> str:
    """Return the `application_name` of a member's walreceiver."""
    return Incarnation(name=name, id="a1B2").label


def any_of(*names: str) -> str:
    """Return a `synchronous_standby_names` that waits for any one of these members."""
    listed = ", ".join(f'"{label(name)}"' for name in names)
    return f"ANY 1 ({listed})"
