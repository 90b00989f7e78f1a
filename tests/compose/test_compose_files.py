"""Tests that the files in deploy/compose match what pgregent generates, and pass its checks."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from pgregent.cli.main import main

COMPOSE = Path(__file__).parents[2] / "deploy" / "compose"
NODES = ("postgres0.yml", "postgres1.yml", "postgres2.yml")


def pgregent(*words: str) -> str:
    done = CliRunner().invoke(main, words)
    assert done.exit_code == 0, done.output
    return done.stdout


@pytest.mark.parametrize(("folder", "nodes"), [("haproxy", 2), ("haproxy-three", 3)])
def test_haproxy_cfg_is_up_to_date(
    folder: str, nodes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The containers share the kernel of a host that may have no IPv6.
    monkeypatch.setattr("pgregent.cli.haproxy.has_ipv6", lambda: False)
    files = [str(COMPOSE / name) for name in NODES[:nodes]]
    ports = ("--stats-port", "7000", "--stats-port", "6000", "--stats-listen", "*")
    written = (COMPOSE / folder / "haproxy.cfg").read_text()
    assert written == pgregent("haproxy", "config", *files, *ports)


def test_pgbouncer_ini_is_up_to_date() -> None:
    options = "--entry-host", "haproxy", "--socket-dir", "/tmp", "--auth-user", "postgres"
    written = (COMPOSE / "pgbouncer" / "pgbouncer.ini").read_text()
    assert written == pgregent("pgbouncer", "config", str(COMPOSE / NODES[0]), *options)


@pytest.mark.parametrize("name", NODES)
def test_the_files_pass_config_check(name: str) -> None:
    output = pgregent("config", "check", str(COMPOSE / name))
    assert "ZooKeeper zoo:2181" in output
    assert "warning" not in output


def test_pgadmin_knows_both_nodes_and_the_entry_point() -> None:
    servers = json.loads((COMPOSE / "servers.json").read_text())["Servers"].values()
    assert [s["Host"] for s in servers] == ["haproxy", "pg-master", "pg-slave"]
