"""Patroni with etcd, set up by its sample configuration: once with its default timers, and once
with the shortest that it accepts."""

import itertools
import sys
import time
from collections.abc import Mapping, Sequence
from importlib.metadata import version
from pathlib import Path
from typing import Any, ClassVar

import yaml

from bench.hosts.etcd import Etcd
from bench.race.competitor import HBA, Competitor, Node, write
from bench.race.packages import Packages
from tests.rigs.chaos.net import Host
from tests.rigs.cluster.plain import own
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.ports import free_port

SCOPE = "race"
_VERSION = f"version {version('patroni')}"


class OnEtcd(Competitor):
    """A tool that reads Patroni's configuration file. Its etcd is never killed, and has one member
    per host."""

    timers: ClassVar[Mapping[str, float]] = {}

    def __init__(
        self,
        packages: Packages,
        synchronous: bool,
        parameters: Mapping[str, str] | None = None,
        hosts: Sequence[Host] = (),
    ) -> None:
        super().__init__(packages, synchronous, parameters, hosts)
        self.etcd = (
            Etcd(hosts, free_port(), free_port()) if hosts else EtcdServer(self.base / "etcd")
        )
        self.rest = {node.name: free_port() for node in self.nodes}
        self._rounds = itertools.count()

    def close(self) -> None:
        if isinstance(self.etcd, EtcdServer):
            self.etcd.kill()
        super().close()

    def start_etcd(self) -> None:
        """Start etcd, and wait until it answers."""
        if isinstance(self.etcd, EtcdServer):
            self.etcd.start()
            self.etcd.wait_ready()
            return
        for host in self.etcd.hosts:
            folder = self.base / f"etcd-{host.name}"
            folder.mkdir()
            own(folder)
            self.spawn(self.etcd.command(host, folder / "data"), folder)
        self.wait_for("etcd has a leader", self.etcd.leader, every=0.2)

    def prepare(self, primary: Node) -> None:
        """Give etcd's leader to each standby's host and the primary's in turn."""
        if isinstance(self.etcd, Etcd):
            self.etcd.rotate_leader(next(self._rounds), primary.name)

    def start(self) -> None:
        self.start_etcd()
        for node in self.nodes:
            write(self.file(node), yaml.safe_dump(self.configuration(node), sort_keys=False))
            self.boot(node)

    def file(self, node: Node) -> Path:
        """Return the path of the node's configuration file."""
        return node.folder / "node.yml"

    def rest_address(self, node: Node) -> str:
        return f"{node.address}:{self.rest[node.name]}"

    def configuration(self, node: Node) -> dict[str, Any]:
        """Return the content of the node's configuration file."""
        rest, server = self.rest_address(node), f"{node.address}:{node.port}"
        etcd = self.etcd.addresses if isinstance(self.etcd, Etcd) else [self.etcd.host]
        return {
            "scope": SCOPE,
            "name": node.name,
            "restapi": {"listen": rest, "connect_address": rest},
            "etcd3": {"hosts": etcd},
            "bootstrap": {
                "dcs": {
                    **self.timers,
                    "synchronous_mode": "quorum" if self.synchronous else False,
                    "postgresql": {"use_pg_rewind": True, "parameters": self.file_parameters()},
                },
                "initdb": [{"encoding": "UTF8"}, {"locale": "C.UTF-8"}, "data-checksums"],
            },
            "postgresql": {
                "listen": server,
                "connect_address": server,
                "data_dir": str(node.data_dir),
                "bin_dir": str(self.bin_dir),
                "authentication": {
                    "superuser": {"username": "postgres", "password": "unused"},
                    "replication": {"username": "replicator", "password": "unused"},
                },
                "parameters": {"unix_socket_directories": ""},
                "pg_hba": list(HBA),
            },
        }

    def file_parameters(self) -> dict[str, str]:
        """Return PostgreSQL's parameters as the file has them."""
        return self.parameters


class PatroniByDefault(OnEtcd):
    name = "patroni"
    title = "Patroni, default"
    settings = (_VERSION, "ttl 30, loop_wait 10, retry_timeout 10")
    timers: ClassVar = {"ttl": 30, "loop_wait": 10, "retry_timeout": 10}

    def boot(self, node: Node) -> None:
        self.spawn([sys.executable, "-m", "patroni", str(self.file(node))], node.folder)

    def wait_for_phase(self, primary: Node, phase: float) -> None:
        def loops() -> int:
            return (primary.folder / "race.log").read_text().count("the leader with the lock")

        before = loops()
        self.wait_for("Patroni's next loop", lambda: loops() > before, every=0.02)
        time.sleep(phase * self.timers["loop_wait"])

    def switch_over(self, primary: Node, standby: Node) -> None:
        names = ("--primary", primary.name, "--candidate", standby.name)
        tool = [str(Path(sys.executable).with_name("patronictl")), "-c", str(self.file(standby))]
        self.run([*tool, "switchover", SCOPE, *names, "--force"], standby.folder)


class PatroniAtItsFastest(PatroniByDefault):
    name = "patroni-fastest"
    title = "Patroni, fastest"
    settings = (_VERSION, "ttl 20, loop_wait 1, retry_timeout 3")
    timers: ClassVar = {"ttl": 20, "loop_wait": 1, "retry_timeout": 3}
