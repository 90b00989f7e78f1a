"""The base class of a competitor: three servers, and the tool that manages them."""

import shutil
import signal
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

import psycopg

from bench.hosts.etcd import host_environment
from bench.hosts.network import SUBNET
from bench.race.packages import Packages
from bench.tables import print_progress
from bench.workloads import Workload
from tests.rigs.chaos.net import Host
from tests.rigs.cluster.plain import SUPERUSER, as_servers_user, make_directory, own
from tests.rigs.cluster.processes import belonging_to, kill_all_of, send, working_in
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

HOST = "127.0.0.1"
_LOGIN = f"user={SUPERUSER} dbname=postgres"
_TIMEOUT_S = 90.0
# With trust, logins cost the same for all competitors, and each one's documentation covers it.
HBA = (
    "local all all trust",
    *(
        f"host {db} all {net} trust"
        for net in (f"{HOST}/32", SUBNET)
        for db in ("all", "replication")
    ),
)
PARAMETERS = {
    "max_connections": "100",
    "max_wal_senders": "10",
    "shared_buffers": "64MB",
    "wal_keep_size": "256MB",
    "wal_log_hints": "on",
    "wal_retrieve_retry_interval": "20ms",
}
"""The same for all. pgregent sets the last two itself."""


@dataclass(frozen=True, slots=True)
class Node:
    """Everything that runs on this node works in `folder`, or names it in its arguments."""

    name: str
    folder: Path
    port: int
    host: Host | None = field(default=None, compare=False)
    """None for the host of the clients."""
    local_address: str = HOST
    """Its address if it is on that host."""
    secure_login: str = ""
    """libpq's options for TLS and the password, if its server requires them."""

    @property
    def address(self) -> str:
        return self.host.address if self.host else self.local_address

    @property
    def data_dir(self) -> Path:
        return self.folder / "data"


class Competitor(ABC):
    """A cluster of three nodes. Use as a context manager."""

    name: str
    """Selects it on the command line."""
    title: str
    settings: tuple[str, ...] = ()
    """The settings that determine the failover time, as lines for the chart."""
    packages: tuple[str, ...] = ()
    modes: tuple[bool, ...] = (True, False)
    """The modes in which it is raced: True for synchronous replication."""
    runs_on_hosts = True
    """Whether it is raced with a delay between its nodes."""
    faults_on_one_host: tuple[str, ...] = ()
    """The options of the faults that it gets only without a delay."""

    def __init__(
        self,
        packages: Packages,
        synchronous: bool,
        parameters: Mapping[str, str] | None = None,
        hosts: Sequence[Host] = (),
    ) -> None:
        self.parameters = {**PARAMETERS, **(parameters or {})}
        self.synchronous = synchronous
        self.bin_dir = packages.bin_dir
        self.base = make_directory("pgregent-race-")
        own(self.base)
        self.nodes = [
            Node(f"n{number}", self.base / f"n{number}", free_port(), host)
            for number, host in enumerate(hosts or [None] * 3, start=1)
        ]
        for node in self.nodes:
            node.folder.mkdir()
            own(node.folder)
        places = {"HOME": str(self.base), "XDG_RUNTIME_DIR": str(self.base)}
        self.environment = host_environment(PATH=packages.path, **places)
        self._processes: list[subprocess.Popen[bytes]] = []
        self.is_closed = False

    @property
    def dsn(self) -> str:
        """The connection string that leads to the primary."""
        return (
            f"host={','.join(n.address for n in self.nodes)}"
            f" port={','.join(str(n.port) for n in self.nodes)}"
            f" {_LOGIN} sslmode=disable {self.nodes[0].secure_login}"
            " target_session_attrs=read-write"
        )

    def __enter__(self) -> Self:
        try:
            self.start()
            self.wait_ready()
        except BaseException:
            print_progress(self.tail())
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Kill and delete the cluster; a second time, this does nothing."""
        if not self.is_closed:
            self.is_closed = True
            kill_all_of(self.base)
            for process in self._processes:
                process.wait(10)
            shutil.rmtree(self.base)

    @abstractmethod
    def start(self) -> None:
        """Create the cluster as the competitor's documentation says."""

    @abstractmethod
    def boot(self, node: Node) -> None:
        """Bring a killed node back, including any manual steps."""

    @abstractmethod
    def switch_over(self, primary: Node, standby: Node) -> None:
        """Run the competitor's command for a planned switchover."""

    def ready(self) -> bool:
        """True once the tool's own view shows a healthy cluster; it may lag behind PostgreSQL."""
        return True

    def fill(self, workload: Workload) -> None:
        """Give a new cluster its data."""
        workload.create_tables(self.bin_dir, self.dsn)

    def prepare(self, primary: Node) -> None:  # noqa: B027 - most have nothing to do
        """Prepare the cluster for the next fault."""

    def wait_for_phase(self, primary: Node, phase: float) -> None:  # noqa: B027 - most have no loop
        """Wait until this part of the loop of the primary's manager has passed."""

    def repair(self, node: Node) -> None:  # noqa: B027 - most have nothing to do
        """Do what an operator has to do after PostgreSQL was killed or shut down on this node."""

    def expecting_loss_of(self, primary: Node) -> AbstractContextManager[None]:
        """Return the context in which a fault is injected. Only the floor makes use of it."""
        return nullcontext()

    def initdb(self, node: Node, **parameters: str) -> None:
        """Create the first server's data directory, for tools that do not run initdb."""
        options = ("-U", SUPERUSER, "-E", "UTF8", "--locale=C.UTF-8", "--data-checksums")
        self.run([str(self.bin_dir / "initdb"), "-D", str(node.data_dir), *options], node.folder)
        (node.data_dir / "pg_hba.conf").write_text("\n".join(HBA) + "\n")
        own_parameters = {
            "listen_addresses": "*" if node.host else HOST,
            "unix_socket_directories": str(self.base),
        }
        with (node.data_dir / "postgresql.conf").open("a") as file:
            for name, value in {**self.parameters, **own_parameters, **parameters}.items():
                file.write(f"{name} = '{value}'\n")

    def spawn(self, command: Sequence[str], folder: Path) -> None:
        """Start a background process as PostgreSQL's user. Killed processes are reaped first:
        a zombie's pid file would still seem to be in use."""
        self._processes = [process for process in self._processes if process.poll() is None]
        with (folder / "race.log").open("ab") as log:
            process: subprocess.Popen[bytes] = subprocess.Popen(
                self._on_node(command, folder),
                cwd=folder,
                env=self.environment_in(folder),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._processes.append(process)

    def run(self, command: Sequence[str], folder: Path, timeout: float = 120.0) -> None:
        """Run a command to its end, as PostgreSQL's user. Raises RuntimeError."""
        done = subprocess.run(
            self._on_node(command, folder),
            cwd=folder,
            env=self.environment_in(folder),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
        )
        output = (done.stdout + done.stderr).strip()
        with (folder / "race.log").open("a") as log:
            log.write(f"{' '.join(command)}\n{output}\n")
        if done.returncode:
            raise RuntimeError(f"{Path(command[0]).name} failed: {output.rpartition(chr(10))[2]}")

    def environment_in(self, folder: Path) -> Mapping[str, str]:
        """Return the environment of a program that works in this folder."""
        return self.environment

    def _on_node(self, command: Sequence[str], folder: Path) -> list[str]:
        """Return the command for PostgreSQL's user, on the host that the folder is named after."""
        host = next((n.host for n in self.nodes if folder.name.endswith(n.name)), None)
        return [*(host.prefix if host else ()), *as_servers_user(), *command]

    def run_query(self, node: Node, query: str, login: str = _LOGIN) -> list[tuple[Any, ...]]:
        """Run a query on one server and return its rows; an empty list if it fails."""
        try:
            with psycopg.connect(conninfo(node, login), autocommit=True, connect_timeout=2) as conn:
                return conn.execute(query.encode()).fetchall()
        except psycopg.Error:
            return []

    def writable(self) -> list[Node]:
        """Return the nodes whose servers are not in recovery."""
        return [
            n for n in self.nodes if self.run_query(n, "SELECT pg_is_in_recovery()") == [(False,)]
        ]

    def healthy_primary(self) -> Node | None:
        """Return the primary if both others stream from it and, in a synchronous cluster, commits
        wait for one of them."""
        writable = self.writable()
        if len(writable) != 1:
            return None
        states = ("quorum", "sync") if self.synchronous else ("async",)
        rows = self.run_query(writable[0], STREAMING)
        return writable[0] if len(rows) == 2 and all(row[0] in states for row in rows) else None

    def wait_for[T](self, what: str, condition: Callable[[], T | None], every: float = 0.02) -> T:
        """Return the first true result of `condition`. Raises AssertionError after a timeout."""
        return until(what, condition, timeout=_TIMEOUT_S, every=every)

    def wait_healthy(self) -> Node:
        """Wait until the cluster is fully redundant, and return its primary."""
        # Each check costs four logins.
        return self.wait_for("both standbys stream", self.healthy_primary, every=0.2)

    def wait_ready(self) -> Node:
        """Wait until the next fault can be injected, and return the primary."""
        self.wait_for("the tool sees a healthy cluster", self.ready, every=0.1)
        return self.wait_healthy()

    def postgres_of(self, node: Node) -> set[int]:
        """Return the processes of the node's server."""
        return working_in(node.data_dir)

    def processes_of(self, node: Node) -> list[int]:
        """Return everything on the node, PostgreSQL last."""
        servers = self.postgres_of(node)
        return [*(belonging_to(node.folder) - servers), *servers]

    def agents(self) -> set[int]:
        """Return every process but those of the three servers."""
        return belonging_to(self.base).difference(*(self.postgres_of(n) for n in self.nodes))

    def kill_postgres(self, node: Node) -> None:
        """SIGKILL the postmaster, then its children."""
        postmaster = postmaster_of(node)
        send([postmaster, *(self.postgres_of(node) - {postmaster})], signal.SIGKILL)

    def kill_node(self, node: Node) -> None:
        """SIGKILL everything on the node."""
        send(self.processes_of(node), signal.SIGKILL)

    def remove_lock_files(self, node: Node) -> None:
        """Let a killed server start before its postmaster is reaped: even a zombie blocks it."""
        self.wait_for("the killed server has exited", lambda: not self.postgres_of(node))
        (node.data_dir / "postmaster.pid").unlink(missing_ok=True)
        (self.base / f".s.PGSQL.{node.port}.lock").unlink(missing_ok=True)

    def tail(self, lines: int = 15) -> str:
        """Return the last lines of all log files, for a failure report."""
        logs = [*self.base.glob("*/*.log"), *self.base.glob("*/data/log/*")]
        texts = {log: log.read_text(errors="replace").splitlines()[-lines:] for log in sorted(logs)}
        return "\n".join(f"--- {log}\n" + "\n".join(text) for log, text in texts.items())


STREAMING = (
    "SELECT sync_state FROM pg_stat_replication"
    " WHERE state = 'streaming' AND application_name <> 'pg_basebackup'"
)


def conninfo(node: Node, login: str = _LOGIN) -> str:
    """Return the connection string of one server."""
    return f"host={node.address} port={node.port} sslmode=disable {node.secure_login} {login}"


def postmaster_of(node: Node) -> int:
    """Return the pid in the node's postmaster.pid."""
    return int((node.data_dir / "postmaster.pid").read_text().split()[0])


def write(path: Path, text: str) -> Path:
    """Write a file that only PostgreSQL's user can read."""
    path.touch(0o600)
    path.write_text(text)
    own(path)
    return path
