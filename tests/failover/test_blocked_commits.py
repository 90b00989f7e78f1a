"""Tests on a real cluster that blocked commits are reported, and that planned operations do not
block commits."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.processes import titled
from tests.rigs.waiting import until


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


@pytest.mark.postgresql(15, 18)
def test_the_last_standby_is_removed_during_the_checkpoint_of_a_restart(bin_dir: Path) -> None:
    hosts = ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": True})
    with ThreadPoolExecutor() as pool, hosts as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2").wait_healthy()

        def waits_for(count: int) -> bool:
            sync_sets = cluster.status("n1")["register"]["rules"]
            return [sync_set["k"] for sync_set in sync_sets] == [count]

        until("commits wait for the standby", lambda: waits_for(1))
        (checkpointer,) = titled(cluster.all_processes_of("n1"), "checkpointer")
        os.kill(checkpointer, signal.SIGSTOP)
        try:
            restart = pool.submit(cluster.cli, "restart", "--force", "--role", "primary")
            waiting = "SELECT 1 FROM pg_stat_activity WHERE query = 'CHECKPOINT'"
            until("the checkpoint has begun", lambda: cluster.sql("n1", waiting))
            cluster.kill("n2")
            commit = pool.submit(cluster.sql, "n1", "CREATE TABLE written ()")
            until("the commit has ended", commit.done)
            commit.result()
            until("commits wait for no standby", lambda: waits_for(0))
            assert not restart.done()
        finally:
            os.kill(checkpointer, signal.SIGCONT)
        assert restart.result().code == 0, restart.result().message
        cluster.wait_passing("/primary", "n1")
        assert cluster.sql("n1", "SELECT count(*) FROM written") == [(0,)]


def test_a_new_agent_clears_the_name_of_the_stand_in(bin_dir: Path) -> None:
    hosts = ConfiguredCluster(bin_dir, ("n1", "n2"), {"synchronous_mode": True})
    with ThreadPoolExecutor() as pool, hosts as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2").wait_healthy()
        cluster.wait_passing("/sync", "n2")
        until("the change is complete", lambda: len(cluster.status("n1")["register"]["rules"]) == 1)

        def names() -> str:
            return cluster.sql("n1", "SHOW synchronous_standby_names")[0][0]

        before = cluster.node("n1")
        assert before.agent is not None
        (checkpointer,) = titled(cluster.all_processes_of("n1"), "checkpointer")
        os.kill(checkpointer, signal.SIGSTOP)
        try:
            pool.submit(cluster.sql, "n1", "CHECKPOINT")
            cluster.kill("n2")
            pool.submit(cluster.sql, "n1", "CREATE TABLE earlier ()")
            until("the stand-in is named", lambda: "stand-in" in names())
            os.kill(before.agent, signal.SIGKILL)
        finally:
            os.kill(checkpointer, signal.SIGCONT)
        cluster.restart_agent("n1")
        until("the names are empty", lambda: not names())
        cluster.sql("n1", "CREATE TABLE later ()")
        assert cluster.postmaster("n1") == before.postmaster
