"""Commits that wait for a standby's replay are reported, although that standby confirms WAL."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.cluster.configured import ConfiguredCluster
from tests.waiting import until


def test_a_commit_that_waits_for_replay_counts_as_blocked(bin_dir: Path) -> None:
    hosts = ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": True})
    with ThreadPoolExecutor() as pool, hosts as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2").wait_healthy()
        cluster.wait_passing("/sync", "n2")
        until("the change is complete", lambda: len(cluster.status("n1")["register"]["rules"]) == 1)

        def condition() -> str:
            return cluster.status("n2")["verdict"]["condition"]

        cluster.sql("n2", "SELECT pg_wal_replay_pause()")
        write = "SET synchronous_commit = remote_apply; CREATE TABLE t ()"
        commit = pool.submit(cluster.sql, "n1", write)
        until("commits are blocked", lambda: condition() == "commits_blocked")
        assert not commit.done()
        cluster.sql("n2", "SELECT pg_wal_replay_resume()")
        commit.result()
        until("commits succeed", lambda: condition() == "writable")
