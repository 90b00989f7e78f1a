"""Tests real agents whose files name only one of etcd's three servers."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from pgregent.common.adapters.dcs.etcd.servers import FILE
from pgregent.common.client.statuses import FORECAST_PATH
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.ports import free_ports
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("etcd")


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[list[EtcdServer]]:
    ports = dict(zip("123", free_ports(3), strict=True))
    peers = ",".join(f"{name}=http://127.0.0.1:{port}" for name, port in ports.items())
    servers = [
        EtcdServer(tmp_path / name, {"initial-cluster": peers}, peer_port=port)
        for name, port in ports.items()
    ]
    with ExitStack() as stack:
        for server in servers:
            server.start()
            stack.callback(server.kill)
        for server in servers:
            server.wait_ready()
        yield servers


def test_a_standby_takes_over_without_the_given_server(
    bin_dir: Path, etcd: list[EtcdServer]
) -> None:
    given, *others = etcd
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": True}) as cluster:
        cluster.store = {"etcd3": {"host": given.host}}
        cluster.start("n1").wait_passing("/primary")
        until(
            "the forecast knows that all of etcd's servers are on the only member's host",
            lambda: cluster.get("n1", FORECAST_PATH)[1]["hosts"]["n1"]["stops_dcs"],
        )
        cluster.start("n2").wait_passing("/sync", "n2")
        cluster.sql("n1", "CREATE TABLE orders ()")
        files = [cluster.base / name / "data.pgregent" / FILE for name in cluster.names]
        until(
            "the agents have saved the other servers",
            lambda: all(one.url in file.read_text() for one in others for file in files),
            ignoring=FileNotFoundError,
        )

        given.kill()
        cluster.kill("n1")
        cluster.wait_passing("/primary", "n2")
        cluster.sql("n2", "INSERT INTO orders DEFAULT VALUES")

        # Only the DCS can tell a command with the dead member's file where the other agent is.
        assert "n2" in cluster.cli_of("n1", "list").out
        assert f"etcd {given.url} does not serve" in cluster.cli_of("n2", "doctor").out

        cluster.start("n1").wait_passing("/sync", "n1")
