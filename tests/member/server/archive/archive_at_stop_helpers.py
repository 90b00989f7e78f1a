"""Helpers that test_archive_at_stop.py shares with other tests."""

from typing import Any

from tests.rigs.cluster.nodes import Nodes


def write(cluster: Nodes, primary: str, backlog: int = 0) -> list[tuple[Any, ...]]:
    """Complete so many segments, commit a row in the next one, and return that row."""
    insert = "INSERT INTO rows DEFAULT VALUES RETURNING i"
    for _ in range(backlog):
        cluster.sql(primary, insert)
        cluster.sql(primary, "SELECT pg_switch_wal()")
    return cluster.sql(primary, insert)
