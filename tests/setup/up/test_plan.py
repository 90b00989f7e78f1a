"""Tests what `up` refuses before it changes anything."""

import os
import socket
from pathlib import Path

import pytest
import yaml

from pgregent.core.errors import Refused
from pgregent.operations.client.cluster_dir import ClusterDir, Server, open_cluster, save_cluster
from pgregent.postgres.programs.installation import REQUIRED
from pgregent.setup.up import free_ports, plan
from pgregent.setup.up.agent_file import agent_yaml
from pgregent.setup.up.plan import UpOptions
from tests.rigs.cli.refusals import refused

SERVER = Server(source="system", bin_dir="/opt/pg/bin", version="15.20", run_dir="/opt/pg/bin")


@pytest.mark.parametrize("nodes", [-1, 0, 8])
def test_the_number_of_nodes_is_bounded(nodes: int) -> None:
    with pytest.raises(Refused, match=f"--nodes {nodes}: expected 1 to 7"):
        plan.check_nodes(UpOptions(nodes=nodes))


def test_default_ports(tmp_path: Path) -> None:
    cluster = plan.plan_cluster(tmp_path, UpOptions(), SERVER)
    assert (cluster.entry_port, cluster.entry_ro_port) == (5435, 5436)
    assert [(n.name, n.port, n.rest_port) for n in cluster.nodes] == [
        ("n1", 5441, 8008),
        ("n2", 5442, 8009),
        ("n3", 5443, 8010),
    ]


def test_free_ports_are_all_different(tmp_path: Path) -> None:
    cluster = plan.plan_cluster(tmp_path, UpOptions(nodes=7, entry_port=0, port_base=0), SERVER)
    used = [cluster.entry_port, cluster.entry_ro_port]
    used += [port for node in cluster.nodes for port in (node.port, node.rest_port)]
    assert len(set(used)) == 16
    assert all(port not in (5435, 5441, 8008) for port in used)


@pytest.mark.parametrize(
    ("wishes", "words"),
    [
        (UpOptions(entry_port=5441), "--port-base 5441: port 5441 would be used twice"),
        (UpOptions(entry_port=5440), "used twice"),
        (UpOptions(port_base=65535), "--port-base 65535: expected 0"),
        (UpOptions(port_base=-1), "expected 0"),
    ],
)
def test_impossible_ports_are_refused(tmp_path: Path, wishes: UpOptions, words: str) -> None:
    with pytest.raises(Refused, match=words):
        plan.plan_cluster(tmp_path, wishes, SERVER)


def test_a_taken_port_names_its_process(cluster: ClusterDir) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", cluster.nodes[1].port))
        taken.listen()
        with refused("port_in_use", "n2", cluster.nodes[1].port, f"process {os.getpid()} "):
            plan.check_ports(cluster)
    plan.check_ports(cluster)


def test_foreign_directories_are_refused(tmp_path: Path) -> None:
    assert plan.find_cluster(tmp_path) is None
    assert plan.find_cluster(tmp_path / "absent") is None
    (tmp_path / "up.lock").touch()
    assert plan.find_cluster(tmp_path) is None
    (tmp_path / "letters").touch()
    with refused("foreign_directory", tmp_path, "letters"):
        plan.find_cluster(tmp_path)
    with refused("foreign_directory", tmp_path / "letters"):
        plan.find_cluster(tmp_path / "letters")


def test_options_that_contradict_the_directory_are_refused(cluster: ClusterDir) -> None:
    plan.check_resume(cluster, UpOptions())
    plan.check_resume(cluster, UpOptions(nodes=3, entry_port=0, port_base=0, scope="demo"))
    plan.check_resume(
        cluster, UpOptions(bin_dir=Path("/opt/pg/bin"), entry_port=cluster.entry_port)
    )
    with pytest.raises(Refused) as caught:
        plan.check_resume(cluster, UpOptions(nodes=2, bin_dir=Path("/opt/other/bin"), scope="x"))
    for words in ("--nodes 2 (was 3)", "--bin-dir /opt/other/bin", "--scope x (was demo)"):
        assert words in str(caught.value)


def test_the_segment_size_and_the_timeout_are_chosen_once(tmp_path: Path) -> None:
    small = UpOptions(wal_segment_size=4, failover_timeout=6.0)
    save_cluster(plan.plan_cluster(tmp_path, small, SERVER))
    cluster = open_cluster(tmp_path)
    for name in ("restapi", "superuser", "replication"):
        cluster.secret_file(name).parent.mkdir(exist_ok=True)
        cluster.secret_file(name).write_text("secret")
    bootstrap = yaml.safe_load(agent_yaml(cluster, "n1"))["bootstrap"]
    assert {"wal-segsize": 4} in bootstrap["initdb"]
    assert bootstrap["dcs"]["postgresql"]["parameters"]["max_wal_size"] == "1024MB"
    assert bootstrap["dcs"]["failover_timeout"] == 6
    plan.check_resume(cluster, small)
    with refused("cluster_mismatch", "--failover-timeout"):
        plan.check_resume(cluster, UpOptions(failover_timeout=3.0))
    with refused("cluster_mismatch", "--wal-segment-size"):
        plan.check_resume(cluster, UpOptions(wal_segment_size=16))


def test_a_missing_or_old_postgresql_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Refused, match=r"lacks .*postgres;"):
        plan.choose_server(tmp_path)
    for name in REQUIRED:
        (tmp_path / name).write_text("#!/bin/sh\necho 'postgres (PostgreSQL) 9.6.24'\n")
        (tmp_path / name).chmod(0o755)
    with pytest.raises(Refused, match=r"contains PostgreSQL 9.6"):
        plan.choose_server(tmp_path)


def test_owner_of_a_free_port_is_nobody() -> None:
    assert free_ports.owner_of(free_ports.pick_free(1, set())[0]) is None
