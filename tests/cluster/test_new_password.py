"""Changing the replication password, from which the cluster's key is derived."""

from pathlib import Path

import psycopg

from tests.cluster.cluster import Cluster
from tests.cluster.processes import wait_for

NEW = "of-this-quarter"


def test_the_entry_point_and_the_commands_know_the_new_password(bin_dir: Path) -> None:
    with Cluster(bin_dir) as cluster:
        primary = cluster.wait_healthy()
        with psycopg.connect(cluster.superuser(primary), autocommit=True) as conn:
            conn.execute(f"ALTER ROLE replicator PASSWORD '{NEW}'".encode())
        old = (cluster.dir / "secrets" / "replication").read_text().strip()
        for name in cluster.members:
            file = cluster.dir / "nodes" / name / "agent.yml"
            file.write_text(file.read_text().replace(old, NEW))
        for name in cluster.members:
            done = cluster.cli("agent-restart", name)
            assert done.code == 0, done.message

        def writes() -> bool:
            try:
                with psycopg.connect(cluster.dsn, connect_timeout=3, autocommit=True) as conn:
                    conn.execute(b"CREATE TABLE IF NOT EXISTS written (n int)")
            except psycopg.OperationalError:
                return False
            return True

        done = cluster.cli("switchover", "--force")
        assert done.code == 0, done.message
        wait_for("the entry point hears of the new primary", writes, timeout=20)
