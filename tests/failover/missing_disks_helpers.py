"""Helpers that test_missing_disks.py shares with other tests."""

import json
from pathlib import Path

from pgregent.core.types.problem_kinds import (
    STORAGE_MISSING,
)
from pgregent.member.server.storage.markers import LIST_FILE
from tests.rigs.cluster.disks import DiskCluster
from tests.rigs.waiting import until

ROWS = "SELECT count(*) FROM orders"


def start_with_tablespace(cluster: DiskCluster, release: Path | None = None) -> None:
    """The member a is the primary, and all members have 1,000 rows on their second disk."""
    cluster.start("a", release=release).wait_passing("/primary")
    cluster.start("b", "c", release=release).wait_healthy()
    cluster.sql("a", f"CREATE TABLESPACE big LOCATION '{cluster.volume}'")
    cluster.sql("a", "CREATE TABLE orders (i int) TABLESPACE big")
    add_rows(cluster, "a")
    wait_rows(cluster, 1000, *cluster.names)


def add_rows(cluster: DiskCluster, primary: str) -> None:
    cluster.sql(primary, "INSERT INTO orders SELECT generate_series(1, 1000)")
    cluster.sql(primary, "CHECKPOINT")


def wait_rows(cluster: DiskCluster, count: int, *names: str) -> None:
    for name in names:
        cluster.wait_sql(name, ROWS, [(count,)])


def assert_waits(cluster: DiskCluster, name: str, directory: Path) -> None:
    """The member names the directory, and runs no server."""
    cluster.wait_problem(name, STORAGE_MISSING)
    until(f"{name} is stopped", lambda: cluster.node(name).postmaster is None)
    listed = cluster.cli("disks")
    assert listed.code == 1 and str(directory) in listed.out, listed.message


def wait_recorded(cluster: DiskCluster, *, has_data: bool) -> None:
    """Wait until all agents have seen the tablespace in this state."""

    def recorded(name: str) -> list[bool]:
        parts = json.loads((cluster.base / name / "data" / LIST_FILE).read_text())
        return [part["has_data"] for part in parts.values()]

    for name in cluster.names:
        until("the record", lambda name=name: recorded(name) == [has_data], ignoring=OSError)
