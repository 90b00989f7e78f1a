"""Takes the steps by which playbooks restore or remove a Patroni cluster, and then follows the
agent's advice. These steps do not know the state directories."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from pgregent.cli.patroni_names import patroni
from tests.rigs.cluster.configured import PASSWORD, ConfiguredCluster
from tests.rigs.cluster.plain import PlainServer, own
from tests.rigs.dcs.etcd_servers import delete_below
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("etcd")


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": True}, dcs="etcd") as found:
        found.start("n1").wait_passing("/primary", "n1")
        found.start("n2").wait_passing("/sync", "n2")
        yield found


def delete_keys(cluster: ConfiguredCluster) -> None:
    delete_below(cluster.dcs_server, f"/service/{cluster.scope}")


def state_dir(cluster: ConfiguredCluster, name: str) -> Path:
    return cluster.base / name / "data.pgregent"


def wait_for_warning(cluster: ConfiguredCluster, name: str) -> str:
    """Return the agent's warning that names its state directory."""

    def found() -> str | None:
        lines = (cluster.base / name / "agent.log").read_text().splitlines()
        named = f"{state_dir(cluster, name)} "
        return next((line for line in lines if " WARNING " in line and named in line), None)

    return until("the agent warns", found)


def verdict(cluster: ConfiguredCluster) -> dict[str, str]:
    return json.loads(cluster.cli("why", "-f", "json").out)["verdict"]


@pytest.mark.parametrize("last_primary", ["n1", "n2"])
def test_the_advice_after_a_restore_keeps_it(cluster: ConfiguredCluster, last_primary: str) -> None:
    """The backup is restored on n1. As the last primary, n1 would serve it without advice, but for
    strict mode."""
    home, data = cluster.base / "n1", cluster.members["n1"].data_dir
    backup = PlainServer(home, "backup", cluster.ports["n1"], cluster.bin_dir, PASSWORD)
    assert cluster.patch("n1", "/config", {"synchronous_mode_strict": True}) == 200
    cluster.sql("n1", "CREATE TABLE kept ()")
    source = f"host=127.0.0.1 port={backup.port} user=standby"
    backup.run("pg_basebackup", "-d", source, "-D", "backup", "-c", "fast", "--no-sync")
    cluster.sql("n1", "CREATE TABLE mistake ()")
    if last_primary == "n2":
        assert cluster.cli("switchover", "--candidate", "n2", "--force").code == 0
        cluster.wait_passing("/sync", "n1")
        history = "pg_wal/00000002.history"  # An archive would supply it.
        shutil.copy(cluster.members["n2"].data_dir / history, backup.data_dir / history)
        own(backup.data_dir / history)
    cluster.stop(*({"n1", "n2"} - {last_primary}))
    cluster.stop(last_primary)
    delete_keys(cluster)
    shutil.rmtree(data)
    backup.data_dir.rename(data)
    (data / "standby.signal").touch()
    for action in (("start", "-l", "restore.log"), ("promote",), ("stop",)):
        backup.run("pg_ctl", "-D", str(data), *action)

    cluster.start("n1")
    assert "adopt --standalone" in wait_for_warning(cluster, "n1")
    assert verdict(cluster)["code"] == "restored_data"
    done = cluster.cli("dcs", "restore", "--accept-loss")
    assert (done.code, "[restored_data]" in done.err) == (2, True), done.message

    cluster.stop("n1")
    for path in (
        state_dir(cluster, "n1"),
        state_dir(cluster, "n2"),
        cluster.members["n2"].data_dir,
    ):
        path.rename(f"{path}.old")
    done = cluster.on_host("n1", "adopt", "--standalone")
    assert done.code == 0, done.message
    cluster.start("n1").wait_passing("/primary", "n1")
    assert cluster.get("n1", "/config")[1]["synchronous_mode_strict"]
    cluster.start("n2").wait_passing("/sync", "n2")
    tables = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'"
    for name in cluster.names:
        cluster.wait_sql(name, tables, [("kept",)])


def test_the_advice_after_a_removal_leads_to_a_new_cluster(cluster: ConfiguredCluster) -> None:
    def validation_names_state_dir() -> bool:
        words = ["--validate-config", str(cluster.file("n1"))]
        done = CliRunner().invoke(patroni.command, words, catch_exceptions=False)
        assert done.exit_code == 0, done.stderr
        return str(state_dir(cluster, "n1")) in done.stderr

    cluster.stop("n2")
    cluster.stop("n1")
    assert not validation_names_state_dir()
    delete_keys(cluster)
    for member in cluster.members.values():
        shutil.rmtree(member.data_dir)
    assert validation_names_state_dir()

    cluster.start("n1")
    wait_for_warning(cluster, "n1")
    until("the keys are written back", lambda: cluster.patroni_key("pgregent/register"))
    until("`why` advises it", lambda: "DATA_DIR.pgregent" in verdict(cluster)["remedy"])

    cluster.stop("n1")
    delete_keys(cluster)
    for name in cluster.names:
        shutil.rmtree(state_dir(cluster, name))
    assert not validation_names_state_dir()
    cluster.start().wait_passing("/sync")
