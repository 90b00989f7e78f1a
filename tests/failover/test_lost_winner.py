"""Tests that the third member of a real cluster takes over if the primary is lost, and then its
successor is lost before the promotion."""

from pathlib import Path

import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import until

ROWS = "SELECT count(*) FROM t"
SYNCHRONOUS = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_the_third_member_takes_over(bin_dir: Path, how: str) -> None:
    names, tags = ("n1", "n2", "n3"), {"n2": {"failover_priority": 2}}
    with ConfiguredCluster(bin_dir, names, {"synchronous_mode": True}, tags) as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n3")
        elected = cluster.base / "n2" / "elected"
        cluster.postgresql = {"pre_promote": f"sh -c 'touch {elected}; exec tail -f {elected}'"}
        cluster.start("n2").wait_healthy()
        cluster.postgresql = {}
        # A synchronous standby is preferred to one with a higher priority.
        cluster.wait_sql("n1", SYNCHRONOUS, [(2,)])
        until("a failover is possible", lambda: cluster.can_fail_over("n1"))
        cluster.sql("n1", "CREATE TABLE t AS SELECT generate_series(1, 1000)")
        for name in names:
            cluster.wait_sql(name, ROWS, [(1000,)])

        getattr(cluster, how)("n1")
        until("n2 is the successor", elected.exists)
        getattr(cluster, how)("n2")

        cluster.wait_passing("/primary", "n3")
        cluster.sql("n3", "INSERT INTO t VALUES (0)")
        assert cluster.start("n1", "n2").wait_healthy() == "n3"
        for name in names:
            cluster.wait_sql(name, ROWS, [(1001,)])
