"""Tests the changelog's step that exempts a subscription during the upgrade from 0.6.0."""

from pathlib import Path

import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.releases import PREVIOUS, source_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("git")

LEVELS = "SELECT subname, subsynccommit FROM pg_subscription ORDER BY 1"


def test_an_older_primary_accepts_and_keeps_the_exemption(bin_dir: Path) -> None:
    older = source_of(PREVIOUS)
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("n1", release=older).wait_passing("/primary")
        cluster.start("n2").wait_passing("/replica")
        for name in ("fast", "safe"):
            source = "CONNECTION 'host=127.0.0.1' PUBLICATION p WITH (connect = false)"
            cluster.sql("n1", f"CREATE SUBSCRIPTION {name} {source}")

        assert cluster.patch("n2", "/config", {"asynchronous_subscriptions": ["fast"]}) == 200
        change = {"postgresql": {"parameters": {"work_mem": "5MB"}}}
        assert cluster.patch("n1", "/config", change) == 200
        cluster.wait_sql("n1", "SHOW work_mem", [("5MB",)])

        until("n2 could take over", lambda: cluster.status("n1")["candidates"])
        assert cluster.cli("switchover", "--candidate", "n2", "--force").code == 0
        cluster.wait_sql("n2", LEVELS, [("fast", "off"), ("safe", "on")])
