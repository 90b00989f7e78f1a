"""What blocks commits is reported, and a planned operation does not block them."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.cluster.configured import ConfiguredCluster
from tests.cluster.processes import titled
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


def test_a_standby_is_removed_during_the_checkpoint_of_a_switchover(bin_dir: Path) -> None:
    """A stopped checkpointer stands in for many dirty buffers."""
    dynamic = {"synchronous_mode": True, "synchronous_node_count": 2}
    hosts = ConfiguredCluster(bin_dir, ("n1", "n2", "n3"), dynamic)
    with ThreadPoolExecutor() as pool, hosts as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2", "n3").wait_healthy()

        def waits_for(count: int) -> bool:
            sync_sets = cluster.status("n1")["register"]["rules"]
            return [sync_set["k"] for sync_set in sync_sets] == [count]

        until("commits wait for both standbys", lambda: waits_for(2))
        (checkpointer,) = titled(cluster.all_processes_of("n1"), "checkpointer")
        os.kill(checkpointer, signal.SIGSTOP)
        try:
            switchover = pool.submit(cluster.cli, "switchover", "--force", "--candidate", "n2")
            waiting = "SELECT 1 FROM pg_stat_activity WHERE query = 'CHECKPOINT'"
            until("the checkpoint has begun", lambda: cluster.sql("n1", waiting))
            cluster.kill("n3")
            until("commits wait for one standby", lambda: waits_for(1))
            cluster.sql("n1", "CREATE TABLE written ()")
            assert not switchover.done()
        finally:
            os.kill(checkpointer, signal.SIGCONT)
        assert switchover.result().code == 0, switchover.result().message
        assert cluster.sql("n2", "SELECT count(*) FROM written") == [(0,)]
