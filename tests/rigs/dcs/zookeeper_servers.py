"""Runs real ZooKeeper servers for tests in temporary folders, and a proxy that delays traffic."""

import asyncio
import socket
import tempfile
from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path

from kazoo.client import KazooClient

from tests.rigs.places import fast_parent
from tests.rigs.ports import free_port
from tests.rigs.server_process import ServerProcess
from tests.rigs.suites import per_file
from tests.rigs.waiting import LIMIT_S

JARS = Path("/usr/share/java")
JAR = JARS / "zookeeper.jar"
CLASS_PATH = f"{JAR}:{JARS}/netty-codec.jar:{JARS}/netty-resolver.jar"
"""The jar names only some of what TLS needs."""
MAIN = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
JAVA_OPTIONS = (
    "-Xmx128m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Dzookeeper.admin.enableServer=false",
)


class ZookeeperServer(ServerProcess):
    """One ZooKeeper server and its folder. `config` is added to its configuration file."""

    def __init__(
        self, folder: Path, config: Mapping[str, object], java: tuple[str, ...] = (), myid: int = 0
    ) -> None:
        self.port = free_port()
        self.host = f"127.0.0.1:{self.port}"
        self._myid = myid
        folder.mkdir()
        lines = {
            "tickTime": 2000,
            "dataDir": folder / "data",
            "4lw.commands.whitelist": "srvr",
            "maxClientCnxns": 0,
            "clientPort": self.port,
            "clientPortAddress": "127.0.0.1",
            **config,
        }
        (folder / "zoo.cfg").write_text("".join(f"{k}={v}\n" for k, v in lines.items()))
        super().__init__(folder, ["java", *JAVA_OPTIONS, *java, "-cp", CLASS_PATH, MAIN, "zoo.cfg"])

    def start(self) -> None:
        data = self.folder / "data"
        data.mkdir(exist_ok=True)
        if self._myid:
            (data / "myid").write_text(f"{self._myid}\n")
        super().start()

    def mode(self) -> str | None:
        """Return "standalone", "leader" or "follower", or None while the server does not serve."""
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.port), 1.0) as sock:
            sock.sendall(b"srvr")
            answer = b""
            while chunk := sock.recv(4096):
                answer += chunk
            for line in answer.decode().splitlines():
                if line.startswith("Mode: "):
                    return line.removeprefix("Mode: ")
        return None

    def is_ready(self) -> bool:
        return self.mode() is not None


@contextmanager
def running(
    *, config: Mapping[str, object] | None = None, java: tuple[str, ...] = (), wait: bool = True
) -> Iterator[ZookeeperServer]:
    """Run a new standalone server in a temporary folder."""
    with tempfile.TemporaryDirectory(prefix="pgregent-zookeeper-", dir=fast_parent()) as folder:
        server = ZookeeperServer(Path(folder) / "1", config or {}, java)
        try:
            server.start()
            if wait:
                server.wait_ready()
            yield server
        finally:
            server.kill()


@contextmanager
def ensemble(count: int = 3, observers: int = 0) -> Iterator[list[ZookeeperServer]]:
    """Run servers that form one ensemble, and yield them once they have a leader. The last ones are
    the `observers`."""
    ports = {i: (free_port(), free_port()) for i in range(1, count + 1)}
    config: dict[str, object] = {
        f"server.{i}": f"127.0.0.1:{peer}:{election}" + ":observer" * (i > count - observers)
        for i, (peer, election) in ports.items()
    } | {"initLimit": 40, "syncLimit": 10, "tickTime": 500, "minSessionTimeout": 4000}
    with tempfile.TemporaryDirectory(prefix="pgregent-zookeeper-", dir=fast_parent()) as folder:
        servers = [ZookeeperServer(Path(folder) / str(i), config, myid=i) for i in ports]
        try:
            for server in servers:
                server.start()
            for server in servers:
                server.wait_ready()
            yield servers
        finally:
            for server in servers:
                server.kill()


def write_jaas(file: Path, users: Mapping[str, str]) -> None:
    """Write the SASL users; a server reads the file when it starts."""
    quoted = {user: pw.replace("\\", r"\\").replace('"', r"\"") for user, pw in users.items()}
    lines = "".join(f'  user_{user}="{password}"\n' for user, password in quoted.items())
    module = "org.apache.zookeeper.server.auth.DigestLoginModule"
    file.touch(0o600)
    file.write_text(f"Server {{\n  {module} required\n{lines}  ;\n}};\n")


@contextmanager
def running_with_sasl(
    jaas: Path, users: Mapping[str, str], java: tuple[str, ...] = ()
) -> Iterator[ZookeeperServer]:
    """Run a new server to which these users can log in. They are written to the file `jaas`."""
    write_jaas(jaas, users)
    provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
    option = f"-Djava.security.auth.login.config={jaas}"
    with running(config={"authProvider.1": provider}, java=(option, *java)) as server:
        yield server


def shared() -> ZookeeperServer:
    """Return the server that the tests of a file share, after deleting all but its own znodes."""
    server = per_file.get(running)
    with operator(server.host) as client:
        for name in client.get_children("/"):
            if name != "zookeeper":
                client.delete(f"/{name}", recursive=True)
    return server


@contextmanager
def operator(host: str) -> Iterator[KazooClient]:
    """Yield a client that accesses ZooKeeper directly, as an operator's shell does."""
    client = KazooClient(host)
    client.start(timeout=LIMIT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


class Proxy:
    """A TCP proxy in front of a server; either direction can be held back and released."""

    def __init__(self, target_port: int) -> None:
        self._target_port = target_port
        self.up, self.down = asyncio.Event(), asyncio.Event()
        self.release()
        self.port = 0
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def host(self) -> str:
        return f"127.0.0.1:{self.port}"

    def lead_to(self, target_port: int) -> None:
        """Send new connections to another server."""
        self._target_port = target_port

    def release(self) -> None:
        self.up.set()
        self.down.set()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            there, back = await asyncio.open_connection("127.0.0.1", self._target_port)
        except OSError:
            writer.close()
            return
        for source, drain, gate in ((reader, back, self.up), (there, writer, self.down)):
            task = asyncio.create_task(self._pump(source, drain, gate))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _pump(
        self, source: asyncio.StreamReader, drain: asyncio.StreamWriter, gate: asyncio.Event
    ) -> None:
        with suppress(OSError):
            while chunk := await source.read(65536):
                await gate.wait()
                drain.write(chunk)
                await drain.drain()
        await gate.wait()
        drain.close()

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()


@asynccontextmanager
async def proxy_to(
    server: ServerProcess, kind: type[Proxy] = Proxy, port: int = 0
) -> AsyncGenerator[Proxy]:
    proxy = kind(server.port)
    listener = await asyncio.start_server(proxy.serve, "127.0.0.1", port)
    proxy.port = listener.sockets[0].getsockname()[1]
    try:
        yield proxy
    finally:
        listener.close()
        proxy.stop()
