"""Tests real failovers while a standby is stuck, because it has replayed the primary's lock on a
catalog or its startup process is stopped."""

import signal
from contextlib import suppress
from pathlib import Path

import psycopg
import pytest

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.processes import send
from tests.rigs.cluster.sickness import catalog_locked
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(18), pytest.mark.slow]

HAS_LOCK = "SELECT 1 FROM pg_locks WHERE relation = 1260 AND mode = 'AccessExclusiveLock'"


def test_a_new_agent_that_cannot_log_in_follows_the_next_primary(bin_dir: Path) -> None:
    names, tags = ("pg-1", "pg-2", "pg-3"), {"pg-3": {"nosync": True, "nofailover": True}}
    with ConfiguredCluster(bin_dir, names, {"synchronous_mode": True}, tags) as cluster:
        cluster.start("pg-1").wait_passing("/primary")
        cluster.start("pg-2", "pg-3").wait_passing("/sync", "pg-2")
        cluster.wait_sql("pg-3", "SELECT status FROM pg_stat_wal_receiver", [("streaming",)])
        cluster.wait_json("pg-2", "/pgregent/status", "candidates", ["pg-2"])
        agent = cluster.get("pg-3", "/pgregent/status")[1]["processes"]["agent"]
        with psycopg.connect(cluster.superuser("pg-3"), autocommit=True) as standby:
            standby.execute(HAS_LOCK)
            with suppress(psycopg.OperationalError), catalog_locked(cluster.superuser("pg-1")):
                until("the lock", lambda: standby.execute(HAS_LOCK).fetchone())
                send([agent], signal.SIGKILL)
                cluster.kill("pg-1")
        cluster.wait_passing("/primary", "pg-2")
        cluster.restart_agent("pg-3")
        cluster.sql("pg-2", "CREATE TABLE rows AS SELECT 1 AS i")
        cluster.wait_passing("/replica", "pg-3")
        cluster.wait_sql("pg-3", "SELECT i FROM rows", [(1,)])


def start_pair(cluster: ConfiguredCluster) -> None:
    cluster.start("pg-1").wait_passing("/primary")
    cluster.start("pg-2").wait_passing("/sync", "pg-2")
    cluster.wait_json("pg-2", "/pgregent/status", "candidates", ["pg-2"])
    cluster.sql("pg-1", "CREATE TABLE rows (i int)")


def takes_over_with_the_row(cluster: ConfiguredCluster) -> None:
    cluster.wait_passing("/primary", "pg-2")
    cluster.sql("pg-2", "INSERT INTO rows VALUES (2)")
    cluster.start("pg-1").wait_passing("/sync", "pg-1")
    cluster.wait_sql("pg-1", "SELECT i FROM rows ORDER BY i", [(1,), (2,)])


def lock_out_and_kill(cluster: ConfiguredCluster, *names: str) -> None:
    """Kill these members and the agent of pg-2, whose server has replayed a lock on pg_authid."""
    agent = cluster.get("pg-2", "/pgregent/status")[1]["processes"]["agent"]
    with (
        psycopg.connect(cluster.superuser("pg-1"), autocommit=True) as primary,
        psycopg.connect(cluster.superuser("pg-2"), autocommit=True) as standby,
        suppress(psycopg.OperationalError),
        catalog_locked(cluster.superuser("pg-1")),
    ):
        # After this restartpoint, no start accepts a login before it has replayed the lock.
        primary.execute("CHECKPOINT")
        end = primary.execute("SELECT pg_current_wal_flush_lsn()").fetchone()
        replayed = "SELECT 1 WHERE pg_last_wal_replay_lsn() >= %s"
        until("the checkpoint", lambda: standby.execute(replayed, end).fetchone())
        standby.execute("CHECKPOINT")
        send([agent], signal.SIGKILL)
        for name in names:
            cluster.kill(name)


def test_a_standby_whose_agent_cannot_log_in_takes_over(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("pg-1", "pg-2"), {"synchronous_mode": True}) as cluster:
        start_pair(cluster)
        cluster.sql("pg-1", "INSERT INTO rows VALUES (1)")
        lock_out_and_kill(cluster, "pg-1")
        cluster.restart_agent("pg-2")
        takes_over_with_the_row(cluster)


def test_a_loss_can_be_accepted_on_a_survivor_whose_agent_cannot_log_in(bin_dir: Path) -> None:
    """No election begins, because the vote of pg-3 is missing."""
    names = ("pg-1", "pg-2", "pg-3")
    with ConfiguredCluster(bin_dir, names, {"synchronous_mode": "quorum"}) as cluster:
        cluster.start("pg-1").wait_passing("/primary")
        cluster.start("pg-2", "pg-3").wait_passing("/quorum", "pg-2", "pg-3")
        cluster.sql("pg-1", "CREATE TABLE rows AS SELECT 1 AS i")
        lock_out_and_kill(cluster, "pg-3", "pg-1")
        standby = cluster.postmaster("pg-2")
        cluster.restart_agent("pg-2")
        until("pg-2 is restarted", lambda: not Path(f"/proc/{standby}").exists(), timeout=180)
        cluster.wait_json("pg-2", "/pgregent/status", "state", "running")
        done = cluster.cli("failover", "--candidate", "pg-2", "--accept-loss", "--force")
        assert done.code == 0, done.message
        cluster.sql("pg-2", "INSERT INTO rows VALUES (2)")
        assert cluster.sql("pg-2", "SELECT i FROM rows ORDER BY i") == [(1,), (2,)]


def test_a_standby_whose_startup_process_is_stopped_takes_over(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ("pg-1", "pg-2"), {"synchronous_mode": True}) as cluster:
        start_pair(cluster)
        with psycopg.connect(cluster.superuser("pg-2")) as standby:
            startup = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"
            send([pid for (pid,) in standby.execute(startup)], signal.SIGSTOP)
        cluster.sql("pg-1", "INSERT INTO rows VALUES (1)")
        cluster.kill("pg-1")
        takes_over_with_the_row(cluster)
