"""A synchronous cluster of any size on 127.0.0.1: agents, PostgreSQL and one etcd."""

import shutil
import subprocess
from collections.abc import Generator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path

import yaml

from bench.tables import print_progress
from pgregent.adapters.faults import kill_at_once
from pgregent.up.cluster_dir import write_file
from tests.cluster.command import COMMAND, clean_environment
from tests.cluster.plain import own
from tests.cluster.processes import belonging_to, kill_all_of
from tests.conformance.etcd_servers import EtcdServer
from tests.places import make_directory
from tests.ports import free_ports
from tests.waiting import until

HOST = "127.0.0.1"
SCOPE = "scale"
JOIN_AT_ONCE = 3
"""More clones at once would overload a small machine, and its primary would be replaced."""


@dataclass(frozen=True, slots=True)
class Node:
    name: str
    folder: Path
    port: int
    rest_port: int

    @property
    def file(self) -> Path:
        return self.folder / "agent.yml"

    @property
    def conninfo(self) -> str:
        return f"host={HOST} port={self.port} user=postgres dbname=postgres sslmode=disable"


def _runs(node: Node) -> bool:
    with suppress(OSError), closing(HTTPConnection(HOST, node.rest_port, timeout=5)) as connection:
        connection.request("GET", "/health")
        return connection.getresponse().status == 200
    return False


class FavoredEtcd(EtcdServer):
    """Linux shares the CPU equally among sessions, and each agent and each process of PostgreSQL is
    one. Many members would starve etcd, which normally has its own machine. So it gets a session
    with a higher priority, if the kernel allows that."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self._command = ["setsid", *self._command]

    def wait_ready(self) -> None:
        super().wait_ready()
        assert self._process is not None
        with suppress(OSError):
            Path(f"/proc/{self._process.pid}/autogroup").write_text("-10")


class RealCluster:
    """Nobody restarts a killed node: see `boot`."""

    def __init__(self, base: Path, bin_dir: Path, count: int) -> None:
        self._bin_dir = bin_dir
        self.etcd = FavoredEtcd(base / "etcd")
        names = [f"n{number:02}" for number in range(1, count + 1)]
        self.nodes = [Node(name, base / name, *free_ports(2)) for name in names]
        self.agents: dict[Node, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        self.etcd.start()
        self.etcd.wait_ready()
        for number, node in enumerate(self.nodes):
            if number % JOIN_AT_ONCE == 0:
                until("the members so far", lambda: all(map(_runs, self.agents)), timeout=60)
            node.folder.mkdir()
            own(node.folder)
            write_file(node.file, yaml.safe_dump(self._configuration(node)))
            self.boot(node)

    def boot(self, node: Node) -> None:
        if node in self.agents:
            self.agents[node].wait(10)
        with (node.folder / "agent.log").open("ab") as log:
            self.agents[node] = subprocess.Popen(
                [*COMMAND, "agent", str(node.file)],
                cwd=node.folder,
                env=clean_environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def kill(self, node: Node) -> float:
        """SIGKILL everything on the node, and return the time."""
        agent = self.agents[node].pid
        return kill_at_once([agent, *belonging_to(node.folder) - {agent}])

    def _configuration(self, node: Node) -> dict[str, object]:
        rest, server = f"{HOST}:{node.rest_port}", f"{HOST}:{node.port}"
        # A clone takes two walsenders and a temporary slot.
        senders = max(10, 2 * len(self.nodes))
        parameters = {
            "max_wal_senders": senders,
            "max_replication_slots": senders,
            "shared_buffers": "32MB",
            "wal_keep_size": "1GB",
        }
        return {
            "scope": SCOPE,
            "name": node.name,
            "restapi": {"listen": rest, "connect_address": rest},
            "etcd3": {"hosts": [self.etcd.host]},
            "bootstrap": {
                "dcs": {
                    "synchronous_mode": "quorum",
                    "postgresql": {"use_pg_rewind": True, "parameters": parameters},
                },
                "initdb": [{"encoding": "UTF8"}, {"locale": "C.UTF-8"}, {"wal-segsize": "1"}],
            },
            "postgresql": {
                "listen": server,
                "connect_address": server,
                "data_dir": str(node.folder / "data"),
                "bin_dir": str(self._bin_dir),
                "authentication": {
                    "superuser": {"username": "postgres", "password": "unused"},
                    "replication": {"username": "replicator", "password": "unused"},
                },
                "parameters": {"unix_socket_directories": ""},
                "pg_hba": [
                    f"host all all {HOST}/32 trust",
                    f"host replication all {HOST}/32 scram-sha-256",
                ],
            },
        }


@contextmanager
def running(bin_dir: Path, count: int) -> Generator[RealCluster]:
    """Start a cluster; it is not ready yet. Afterwards, kill and delete it."""
    base = make_directory("pgregent-scale-")
    cluster = RealCluster(base, bin_dir, count)
    try:
        cluster.start()
        yield cluster
    except BaseException:
        for log in sorted(base.glob("*/agent.log")):
            lines = log.read_text(errors="replace").splitlines()[-10:]
            print_progress("\n".join([f"--- {log.parent.name}", *lines]))
        raise
    finally:
        cluster.etcd.kill()
        kill_all_of(base)
        for agent in cluster.agents.values():
            agent.wait(10)
        shutil.rmtree(base)
