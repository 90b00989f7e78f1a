"""A standby has replayed a lock on a catalog, and the primary dies before it releases that."""

import signal
from contextlib import suppress
from pathlib import Path

import psycopg
import pytest

from tests.cluster.configured import ConfiguredCluster
from tests.cluster.processes import send
from tests.cluster.sickness import catalog_locked
from tests.waiting import until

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
