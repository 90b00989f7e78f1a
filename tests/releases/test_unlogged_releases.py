"""Tests that the commands protect the unlogged tables of a primary that does not do so itself."""

from pathlib import Path

import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.releases import PREVIOUS, source_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("git")


def test_a_switchover_from_an_older_primary_needs_the_flag(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("n1", release=source_of(PREVIOUS)).wait_passing("/primary")
        cluster.start("n2").wait_passing("/replica")
        cluster.sql("n1", "CREATE UNLOGGED TABLE cache AS SELECT 1 AS key")
        until("n2 could take over", lambda: cluster.status("n1")["candidates"])

        switchover = ("switchover", "--candidate", "n2", "--force")
        for when in ((), ("--scheduled", "2099-01-01T00:00Z")):
            done = cluster.cli(*switchover, *when)
            assert (done.code, "public.cache" in done.err) == (2, True), done.message
        assert cluster.sql("n1", "SELECT key FROM cache") == [(1,)]

        done = cluster.cli(*switchover, "--empty-unlogged-tables")
        assert done.code == 0, done.message
        assert cluster.sql("n2", "SELECT key FROM cache") == []
