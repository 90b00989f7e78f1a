"""Tests how `install` and `dcs rejoin` add a server to a real etcd cluster that uses TLS."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.core.errors import Unavailable
from pgregent.setup.hosts import etcd_join, other_hosts
from tests.rigs.ports import free_ports
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("etcd", "openssl")


def make_certificate(folder: Path) -> None:
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=own "
        "-addext subjectAltName=IP:127.0.0.1,IP:127.0.0.2 -keyout key -out ca.crt "
        "&& cat ca.crt key >host.pem"
    )
    subprocess.run(command, shell=True, cwd=folder, check=True, capture_output=True)


class Hosts:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.port, peer_port = free_ports(2)
        self.urls = {n: f"http://127.0.0.{n}:{peer_port}" for n in (1, 2)}
        self.servers = [
            other_hosts.Server(service="etcd", address=f"127.0.0.{n}", port=self.port)
            for n in (1, 2)
        ]
        self.processes: list[subprocess.Popen[bytes]] = []

    def env(self, n: int) -> str:
        return f"""\
ETCD_NAME=db{n}
ETCD_DATA_DIR={self.folder}/db{n}
ETCD_LISTEN_CLIENT_URLS=https://127.0.0.{n}:{self.port}
ETCD_ADVERTISE_CLIENT_URLS=https://127.0.0.{n}:{self.port}
ETCD_LISTEN_PEER_URLS={self.urls[n]}
ETCD_INITIAL_ADVERTISE_PEER_URLS={self.urls[n]}
ETCD_INITIAL_CLUSTER=db1={self.urls[1]},db2={self.urls[2]}
ETCD_CERT_FILE={self.folder}/host.pem
ETCD_KEY_FILE={self.folder}/host.pem
"""

    def start(self, n: int, join: str = "") -> None:
        """Without `join`, the server forms a cluster of its own."""
        lines = self.env(n) + (join or f"ETCD_INITIAL_CLUSTER=db{n}={self.urls[n]}")
        self.processes.append(subprocess.Popen(["env", *lines.splitlines(), "etcd"]))
        until("etcd serves", lambda: other_hosts.dcs_role(self.servers[n - 1], self.folder))


@pytest.fixture
def hosts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hosts]:
    make_certificate(tmp_path)
    made = Hosts(tmp_path)
    monkeypatch.setattr(etcd_join, "ETCD_PORT", made.port)
    monkeypatch.setattr(etcd_join, "JOIN_FILE", tmp_path / "join.env")
    yield made
    for process in made.processes:
        process.kill()
        process.wait()


def test_a_server_joins_only_a_cluster_that_answers(hosts: Hosts) -> None:
    second = etcd_join.Server(hosts.env(2), hosts.folder)
    assert second.plan_join() is None
    with pytest.raises(Unavailable):
        second.register()
    hosts.start(1)
    second.register()
    hosts.start(2, etcd_join.JOIN_FILE.read_text())
    second.wait_joined()
    until("both serve", lambda: other_hosts.serving(hosts.servers, hosts.folder) == hosts.servers)


def test_a_running_server_keeps_its_place_although_it_is_not_listed(hosts: Hosts) -> None:
    """A third host joins with a cluster.yml that lacks the second."""
    hosts.start(1)
    etcd_join.Server(hosts.env(2), hosts.folder).register()
    hosts.start(2, etcd_join.JOIN_FILE.read_text())
    until("both serve", lambda: other_hosts.serving(hosts.servers, hosts.folder) == hosts.servers)
    env = hosts.env(2).replace("db2", "db3").replace("127.0.0.2", "127.0.0.3")

    def replaces_the_second() -> bool:
        planned = etcd_join.Server(env, hosts.folder).plan_join()
        assert planned is not None
        return "db2" in planned[0]

    assert not replaces_the_second()
    hosts.processes[1].kill()
    hosts.processes[1].wait()
    assert replaces_the_second()


def test_a_certificate_error_is_no_new_cluster(hosts: Hosts) -> None:
    hosts.start(1)
    (other := hosts.folder / "other").mkdir()
    make_certificate(other)
    with pytest.raises(Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
        etcd_join.Server(hosts.env(2), other).plan_join()


def test_a_second_cluster_is_no_success(hosts: Hosts) -> None:
    hosts.start(1)
    hosts.start(2)
    with pytest.raises(Unavailable, match="cluster ID"):
        etcd_join.Server(hosts.env(2), hosts.folder).wait_joined()
