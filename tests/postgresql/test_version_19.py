"""Tests the features of PostgreSQL 19 that could break a promise."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(19)

_CONFLICT_SLOT = "SELECT count(*) FROM pg_replication_slots WHERE slot_name ~ 'conflict'"


@pytest.fixture
def pair(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    parameters = {"wal_sender_shutdown_timeout": 0}
    dynamic = {"synchronous_mode": "quorum", "postgresql": {"parameters": parameters}}
    with ConfiguredCluster(bin_dir, ("n1", "n2"), dynamic) as cluster:
        cluster.start("n1").wait_passing("/primary", "n1")
        cluster.start("n2").wait_healthy()
        yield cluster


def switch_over(cluster: ConfiguredCluster) -> None:
    until("a candidate", lambda: cluster.can_fail_over(cluster.primary()))
    done = cluster.cli("switchover", "--force")
    assert done.code == 0, done.message
    cluster.wait_healthy()


def test_a_switchover_gets_all_wal_despite_a_shutdown_timeout(pair: ConfiguredCluster) -> None:
    switch_over(pair)
    assert "rewind" not in (pair.base / "n1/data.pgregent/events.jsonl").read_text()
    assert pair.sql("n2", "SHOW max_locks_per_transaction") == [("128",)]


def test_a_slot_without_logical_wal_level_survives_a_failover(pair: ConfiguredCluster) -> None:
    pair.sql("n1", "CREATE TABLE t (id int)")
    pair.sql("n1", "SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    pair.wait_slot_copies("s")
    pair.wait_sql("n1", "SELECT failover FROM pg_replication_slots WHERE plugin <> ''", [(True,)])
    pair.wait_sql("n1", "SHOW synchronized_standby_slots", [("n2",)])
    pair.wait_healthy()
    until("a failover is possible", lambda: pair.can_fail_over("n1"))
    pair.sql("n1", "INSERT INTO t VALUES (1)")
    pair.kill("n1")
    pair.wait_passing("/primary", "n2")
    pair.sql("n2", "INSERT INTO t VALUES (2)")
    pair.start("n1").wait_healthy()
    pair.wait_slot_copies("s")
    pair.wait_healthy()
    switch_over(pair)
    changes = "SELECT right(data, 1) FROM pg_logical_slot_get_changes('s', NULL, NULL)"
    assert pair.sql("n1", f"{changes} WHERE data ~ 'INSERT'") == [("1",), ("2",)]
    assert pair.sql("n1", "SHOW wal_level") == [("replica",)]


def test_only_the_primary_has_the_slot_for_conflicts(pair: ConfiguredCluster) -> None:
    subscription = f"CREATE SUBSCRIPTION s CONNECTION 'host={pair.base}' PUBLICATION p"
    pair.sql("n1", f"{subscription} WITH (connect = false, retain_dead_tuples = true)")
    pair.wait_sql("n1", _CONFLICT_SLOT, [(1,)])
    switch_over(pair)
    pair.wait_sql("n2", _CONFLICT_SLOT, [(1,)])
    assert pair.sql("n1", _CONFLICT_SLOT) == [(0,)]
