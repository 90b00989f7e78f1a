"""Tests on a real cluster that the primary ends a walsender without a standby, and no other."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.processes import titled
from tests.rigs.waiting import until

WALSENDERS = "SELECT pid FROM pg_stat_replication"
NO_TIMEOUT = {"wal_sender_timeout": 0, "wal_receiver_timeout": 0}


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    """Commits on n1 need n2, and PostgreSQL itself ends no silent connection."""
    dynamic = {
        "synchronous_mode": True,
        "synchronous_mode_strict": True,
        "postgresql": {"parameters": NO_TIMEOUT},
    }
    with ConfiguredCluster(bin_dir, ("n1", "n2"), dynamic) as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2").wait_healthy()
        cluster.wait_passing("/sync", "n2")
        until("the change is complete", lambda: len(cluster.status("n1")["register"]["rules"]) == 1)
        yield cluster


@pytest.mark.postgresql(15, 18)
def test_a_restarted_standby_gets_its_slot_back(cluster: ConfiguredCluster) -> None:
    """A connection that never reads or replies stands for one from before a power cut. Its
    walsender gets more WAL than the socket can buffer."""
    ((label,),) = cluster.sql("n1", "SELECT application_name FROM pg_stat_replication")
    cluster.kill("n2")
    cluster.wait_sql("n1", WALSENDERS, [])
    ((lsn,),) = cluster.sql("n1", "SELECT pg_current_wal_flush_lsn()::text")
    pool = ThreadPoolExecutor()
    with psycopg.connect(cluster.direct("n1"), replication="true", application_name=label) as dead:
        started = dead.pgconn.exec_(f"START_REPLICATION SLOT n2 PHYSICAL {lsn}".encode())
        assert started.status == psycopg.pq.ExecStatus.COPY_BOTH, started.error_message
        write = "SELECT pg_logical_emit_message(true, 'test', repeat('x', 20000000))"
        commit = pool.submit(cluster.sql, "n1", write)
        cluster.start("n2")
        until("the commit has ended", commit.done)
        commit.result()
        assert (dead.info.backend_pid,) not in cluster.sql("n1", WALSENDERS)
        dead.close()


def test_the_walsender_of_a_stalled_standby_stays(cluster: ConfiguredCluster) -> None:
    before = cluster.sql("n1", WALSENDERS)
    pool = ThreadPoolExecutor()
    with frozen(titled(cluster.all_processes_of("n2"), "walreceiver")):
        commit = pool.submit(cluster.sql, "n1", "CREATE TABLE written ()")
        waited = (
            "SELECT 1 FROM pg_stat_activity"
            " WHERE wait_event = 'SyncRep' AND query_start < now() - interval '5 s'"
        )
        until("the commit has waited for long", lambda: cluster.sql("n1", waited))
    until("the commit has ended", commit.done)
    commit.result()
    assert cluster.sql("n1", WALSENDERS) == before
