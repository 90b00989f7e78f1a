"""The cluster of `pgregent up`, with each member and an etcd member on a host of its own."""

import os
import subprocess
import sys
from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import yaml
from psycopg import sql

from bench.hosts.etcd import Etcd, host_environment
from bench.hosts.network import SUBNET
from bench.managed import ManagedCluster
from bench.workloads import connect
from pgregent.operations.client.cluster_dir import APP, HOST
from tests.rigs.chaos.net import Host
from tests.rigs.cluster.command import COMMAND
from tests.rigs.cluster.nodes import Event, Events, Member
from tests.rigs.waiting import until

_ROOT = Path(__file__).resolve().parents[2]
_START_S = 90.0


class HostedCluster(ManagedCluster):
    """Takes the place of `up`, which knows only one host. The gate runs on the caller's host."""

    def __init__(self, bin_dir: Path, hosts: Sequence[Host], parameters: Mapping[str, str]) -> None:
        super().__init__(bin_dir, len(hosts), parameters)
        self.etcd = Etcd(hosts)
        self.hosts = dict(zip((node.name for node in self._files.nodes), hosts, strict=True))
        self.dsn = self._files.dsn()
        self._children: dict[str, subprocess.Popen[bytes]] = {}
        for node in self._files.nodes:
            address, data_dir = self.hosts[node.name].address, self._files.data_dir(node.name)
            url = f"http://{address}:{node.rest_port}"
            self.members[node.name] = Member(node.name, data_dir, node.port, url, address)
            self._move_to_host(node.name)

    def _move_to_host(self, name: str) -> None:
        file = self._files.agent_file(name)
        content = yaml.safe_load(file.read_text().replace(f"{HOST}/32", SUBNET))
        del content["local"]
        content["etcd3"] = {"hosts": self.etcd.addresses}
        for section in (content["restapi"], content["postgresql"]):
            address = section["listen"].replace(HOST, self.hosts[name].address)
            section.update(listen=address, connect_address=address)
        peers = content["pgregent"]["peers"]
        peers.update({peer: peers[peer].replace(HOST, self.hosts[peer].address) for peer in peers})
        file.write_text(yaml.safe_dump(content))

    def start(self, timeout: float = _START_S) -> Event:
        """Start everything, and create the application's role and database."""
        for name, host in self.hosts.items():
            command = self.etcd.command(host, self.base / f"etcd-{name}")
            self._spawn((*host.prefix, *command), self.dir / f"etcd-{name}.log")
        self._follow_events()
        until("etcd has a leader", self.etcd.leader, timeout=timeout)
        for name in self.hosts:
            self._start_agent(name)
        addresses = [host.address for host in self.hosts.values()]
        gate = (sys.executable, "-m", "bench.hosts.gate", str(self.dir), *addresses)
        self._spawn(gate, self.dir / "gate.log", cwd=_ROOT)

        serving = self.events.wait(lambda event: event.name == "primary", timeout, what="primary")
        with connect(self.superuser(serving.body["member"])) as conn:
            role, password = sql.Identifier(APP), self._files.secret(APP)
            conn.execute(sql.SQL("CREATE ROLE {} LOGIN PASSWORD {}").format(role, password))
            conn.execute(sql.SQL("CREATE DATABASE {0} OWNER {0}").format(role))
        return serving

    def _follow_events(self) -> None:
        files = [self._files.events_file(name) for name in self.hosts]
        for file in files:
            file.touch()
        tail = subprocess.Popen(["tail", "-n", "+1", "-q", "-F", *files], stdout=subprocess.PIPE)
        assert tail.stdout
        self._children["tail"], self.events = tail, Events(tail.stdout)
        self._streams.append(self.events)

    def _start_agent(self, name: str) -> None:
        command = (*self.hosts[name].prefix, *COMMAND, "agent", str(self._files.agent_file(name)))
        self._spawn(command, self._files.log_dir(name) / "agent.log")

    def _spawn(self, command: Sequence[str], log: Path, cwd: Path = Path(os.sep)) -> None:
        if killed := self._children.get(str(log)):
            killed.wait(10)
        with log.open("ab") as output:
            self._children[str(log)] = subprocess.Popen(
                command,
                cwd=cwd,
                env=host_environment(),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    @contextmanager
    def restarting_afterwards(self, name: str) -> Generator[None]:
        yield
        self._start_agent(name)

    def close(self) -> None:
        super().close()
        for child in self._children.values():
            child.wait(10)
