"""Tests a switchover from a primary of the previous release. The commands protect its unlogged
tables, and it keeps the exemption of a subscription that the changelog advises for the upgrade."""

from pathlib import Path

import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.releases import PREVIOUS, source_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("git")

LEVELS = "SELECT subname, subsynccommit FROM pg_subscription ORDER BY 1"


def test_unlogged_tables_need_the_flag_and_a_subscription_stays_exempt(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("n1", release=source_of(PREVIOUS)).wait_passing("/primary")
        cluster.start("n2").wait_passing("/replica")
        cluster.sql("n1", "CREATE UNLOGGED TABLE cache AS SELECT 1 AS key")

        assert cluster.patch("n2", "/config", {"asynchronous_subscriptions": ["fast"]}) == 200
        change = {"postgresql": {"parameters": {"work_mem": "5MB"}}}
        assert cluster.patch("n1", "/config", change) == 200
        cluster.wait_sql("n1", "SHOW work_mem", [("5MB",)])
        # The primary would raise a subscription that exists before it has applied the exemption.
        for name in ("fast", "safe"):
            source = "CONNECTION 'host=127.0.0.1' PUBLICATION p WITH (connect = false)"
            cluster.sql("n1", f"CREATE SUBSCRIPTION {name} {source}")
        until("n2 could take over", lambda: cluster.status("n1")["candidates"])

        switchover = ("switchover", "--candidate", "n2", "--force")
        for when in ((), ("--scheduled", "2099-01-01T00:00Z")):
            done = cluster.cli(*switchover, *when)
            assert (done.code, "public.cache" in done.err) == (2, True), done.message
        assert cluster.sql("n1", "SELECT key FROM cache") == [(1,)]

        done = cluster.cli(*switchover, "--empty-unlogged-tables")
        assert done.code == 0, done.message
        assert cluster.sql("n2", "SELECT key FROM cache") == []
        cluster.wait_sql("n2", LEVELS, [("fast", "off"), ("safe", "on")])
