"""Tests real standbys that do not stream from the primary. One streams from another standby, and
one gets its WAL from the archive."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.rigs import preloaded
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.cluster.processes import send
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.postgresql(14)

TAGS = {"n2": {"clonefrom": True}, "n3": {"replicatefrom": "n2"}, "n4": {"nostream": True}}
UPSTREAM = "SELECT sender_port FROM pg_stat_wal_receiver"


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(
        bin_dir, ("n1", "n2", "n3", "n4"), {"synchronous_mode": True}, TAGS
    ) as found:
        archive = found.base / "archive"
        archive.mkdir()
        own(archive)
        archiving = {"archive_mode": "on", "archive_command": f"cp %p {archive}/%f"}
        recovery = {"restore_command": f"cp {archive}/%f %p"}
        found.postgresql = {
            "parameters": archiving,
            "recovery_conf": recovery,
            "create_replica_methods": ["failing", "basebackup"],
            "failing": {"command": f"sh -c 'echo >>{archive}/asked; false'", "no_params": True},
        }
        found.start("n1").wait_passing("/primary")
        found.start("n2").wait_passing("/sync", "n2")
        found.start("n3", "n4").wait_passing("/health", *found.names)
        yield found


def lower_max_connections(cluster: ConfiguredCluster) -> None:
    """n4 can restart with it only once the primary's restart is in the archive."""
    assert cluster.cli("edit-config", "--pg", "max_connections=37", "--force").code == 0
    command = [*COMMAND, "restart", "--pending", "--force", "-c", str(cluster.file("n1"))]
    output = cluster.base / "restart.log"
    with output.open("wb") as log:
        restart = preloaded.start(command, clean_environment(), log, cwd="/")
    try:
        remedy = "SELECT pg_switch_wal()"
        until("restart names the remedy", lambda: remedy in output.read_text())
        cluster.sql("n1", remedy)
        assert restart.wait(LIMIT_S) == 0, output.read_text()
    finally:
        send([restart.pid] if restart.poll() is None else [], signal.SIGKILL)
    for name in cluster.names:
        assert cluster.sql(name, "SHOW max_connections") == [("37",)]
    cluster.wait_sql("n3", UPSTREAM, [(cluster.ports["n2"],)])


def test_standbys_get_their_wal_where_their_tags_say(cluster: ConfiguredCluster) -> None:
    cluster.wait_sql("n3", UPSTREAM, [(cluster.ports["n2"],)])
    cluster.wait_sql("n4", UPSTREAM, [])
    cluster.sql("n1", "CREATE TABLE rows AS SELECT 1 AS i")
    cluster.wait_sql("n3", "SELECT i FROM rows", [(1,)])
    cluster.sql("n1", "SELECT pg_switch_wal()")
    cluster.wait_sql("n4", "SELECT i FROM rows", [(1,)])
    cluster.wait_passing("/sync", "n2")
    tree = cluster.cli("topology").out
    assert "| n1 " in tree and "| + n2 " in tree and "|   + n3 " in tree
    label = (cluster.base / "n3/data/backup_label.old").read_text()
    assert "BACKUP FROM: standby" in label
    asked = (cluster.base / "archive/asked").read_text()
    rebuilt = cluster.cli("reinit", "n3", "--from-leader", "--wait", "--force")
    assert rebuilt.code == 0, rebuilt.message
    assert "BACKUP FROM: primary" in (cluster.base / "n3/data/backup_label.old").read_text()
    assert (cluster.base / "archive/asked").read_text() == asked, "only pg_basebackup is to run"
    rebuilt = cluster.cli("reinit", "n4", "--wait", "--force")
    assert "n4: rebuilt and restoring WAL from the archive after " in rebuilt.out, rebuilt.message
    cluster.wait_sql("n3", UPSTREAM, [(cluster.ports["n2"],)])

    lower_max_connections(cluster)

    cluster.kill("n2")  # The one that streamed from it turns to the primary.
    cluster.wait_sql("n3", UPSTREAM, [(cluster.ports["n1"],)])
    cluster.start("n2").wait_sql("n3", UPSTREAM, [(cluster.ports["n2"],)])

    cluster.wait_passing("/sync", "n2")
    cluster.kill("n1")
    assert cluster.wait_passing("/primary") == "n2"
    cluster.sql("n2", "INSERT INTO rows VALUES (2)")
    cluster.sql("n2", "SELECT pg_switch_wal()")
    for name in ("n3", "n4"):
        cluster.wait_sql(name, "SELECT count(*) FROM rows", [(2,)])
