"""No command that adds lines to pg_hba replaces a pg_hba.conf that the operator manages."""

import json
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from pgregent.member.config.dynamic import DYNAMIC_HBA
from tests.operations.doctor.conditions import run
from tests.rigs.cluster.command import Finished, run_cli
from tests.rigs.cluster.configured import HOST, PASSWORD, ConfiguredCluster
from tests.rigs.waiting import until

AGENTS = [
    f"host all postgres,standby {HOST}/32 scram-sha-256",
    f"host replication standby {HOST}/32 scram-sha-256",
]
"""As a whole file, these pass the agents' checks, and reject every application."""
ADD = ("edit-config", "--force", *(word for line in AGENTS for word in ("--add-hba", line)))
OWN = {"pg_hba": [*AGENTS, DYNAMIC_HBA]}


def stored_lines(cluster: ConfiguredCluster) -> list[str]:
    _, config = cluster.get(cluster.names[0], "/config")
    return config.get("postgresql", {}).get("pg_hba", [])


def assert_refused(cluster: ConfiguredCluster, done: Finished, member: str) -> None:
    assert done.code == 2 and f"pg_hba.conf of {member}" in done.err, done.message
    assert stored_lines(cluster) == []


def start_with_one_manual_file(cluster: ConfiguredCluster) -> None:
    """Only the first member's file sets pg_hba. The other one keeps the clone's pg_hba.conf."""
    first, second = cluster.names
    cluster.postgresql = OWN
    cluster.start(first).wait_passing("/leader", first)
    cluster.postgresql = {}
    cluster.start(second).wait_passing("/replica", second)


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(bin_dir, ("n1", "n2")) as found:
        start_with_one_manual_file(found)
        yield found


def test_a_line_is_added_only_if_no_file_is_replaced(cluster: ConfiguredCluster) -> None:
    run(cluster, "n1", f"CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'")
    with (cluster.members["n2"].data_dir / "pg_hba.conf").open("a") as file:
        file.write(f"host all app {HOST}/32 scram-sha-256\n")
    run(cluster, "n2", "SELECT pg_reload_conf()")

    assert_refused(cluster, cluster.cli(*ADD), "n2")
    keyless = cluster.base / "ctl.yml"
    keyless.write_text(json.dumps({"scope": cluster.scope, **cluster.store}))
    assert_refused(cluster, run_cli(*ADD, "-c", str(keyless)), "n2")
    until(
        "the application logs in",
        lambda: psycopg.connect(cluster.direct("n2"), user="app"),
        ignoring=psycopg.OperationalError,
    ).close()

    cluster.postgresql = OWN
    cluster.write_file("n2")
    assert cluster.cli("reload", "--force").code == 0
    done = cluster.cli(*ADD)
    assert (done.code, stored_lines(cluster)) == (0, AGENTS), done.message


def test_a_silent_member_matters_only_for_the_first_lines(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("n1", "n2")) as cluster:
        start_with_one_manual_file(cluster)
        cluster.stop("n2")
        assert_refused(cluster, cluster.cli(*ADD), "n2")
        whole = f"postgresql.pg_hba={json.dumps(AGENTS)}"
        assert cluster.cli("edit-config", "--force", "--set", whole).code == 0
        line = "host all former all reject"
        assert cluster.cli("edit-config", "--force", "--add-hba", line).code == 1
        assert stored_lines(cluster) == [line, *AGENTS]


def test_an_upstreams_records_replace_no_file(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("a1",)) as first:
        first.postgresql = {"pg_hba": [*AGENTS, f"host all app {HOST}/32 scram-sha-256"]}
        first.start().wait_passing("/primary")
        follows = {"standby_cluster": {"host": HOST, "port": first.ports["a1"]}}
        with ConfiguredCluster(bin_dir, ("b1", "b2"), follows) as second:
            start_with_one_manual_file(second)
            assert_refused(second, second.cli("equalize", "--upstream", "pg_hba", "--force"), "b2")
