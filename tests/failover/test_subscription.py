"""Tests on a real cluster that a subscription with PostgreSQL's defaults loses no rows."""

from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from psycopg import sql

from pgregent.common.adapters import faults
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import PlainServer, own
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(16)

TABLE = "CREATE TABLE orders (key int PRIMARY KEY)"
LEVELS = "SELECT subsynccommit FROM pg_subscription ORDER BY oid"
COUNT = "SELECT count(*) FROM orders"


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(bin_dir, ("a", "b")) as made:
        yield made.start()


@pytest.fixture
def publisher(cluster: ConfiguredCluster) -> Iterator[str]:
    """The connection string of a server to which the cluster subscribes."""
    (place := cluster.base / "publisher").mkdir()
    own(place)
    server = PlainServer(place, "data", free_port(), cluster.bin_dir, "publisher")
    server.initdb()
    server.configure(wal_level="logical")
    server.start()
    try:
        execute(server.conninfo, f"{TABLE}; CREATE PUBLICATION orders FOR TABLE orders")
        primary = cluster.wait_passing("/primary")
        cluster.sql(primary, TABLE)
        source = f"CONNECTION {sql.quote(server.conninfo)} PUBLICATION orders"
        cluster.sql(primary, f"CREATE SUBSCRIPTION orders {source}")
        yield server.conninfo
    finally:
        server.kill()


def configure(cluster: ConfiguredCluster, setting: str) -> None:
    done = cluster.cli("edit-config", "--set", setting, "--force")
    assert done.code == 0, done.message


@contextmanager
def rows_that_wait(cluster: ConfiguredCluster, publisher: str) -> Generator[str]:
    """Publish ten rows, of which the standby gets none, and yield the primary once its worker waits
    for that standby. Afterwards the standby must take over, with all rows."""
    primary = cluster.wait_passing("/primary")
    (standby,) = set(cluster.names) - {primary}
    configure(cluster, "synchronous_mode=true")
    until("the standby could take over", lambda: cluster.can_fail_over(primary))
    cluster.wait_sql(primary, "SELECT sync_state FROM pg_stat_replication", [("quorum",)])
    cluster.wait_sql(standby, "SELECT srsubstate FROM pg_subscription_rel", [("r",)])
    cluster.wait_sql(standby, LEVELS, [("on",)])
    configure(cluster, "synchronous_mode_strict=true")
    senders = [pid for (pid,) in cluster.sql(primary, "SELECT pid FROM pg_stat_replication")]
    with faults.frozen(senders):
        for key in range(10):
            execute(publisher, f"INSERT INTO orders VALUES ({key})")
        waits = "SELECT wait_event FROM pg_stat_subscription JOIN pg_stat_activity USING (pid)"
        cluster.wait_sql(primary, waits, [("SyncRep",)])
        yield primary
    cluster.wait_passing("/primary", standby)
    execute(publisher, "INSERT INTO orders VALUES (10)")
    cluster.wait_sql(standby, "SELECT max(key) FROM orders", [(10,)])
    assert cluster.sql(standby, COUNT) == [(11,)]


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
def test_no_row_is_lost_in_a_failover(cluster: ConfiguredCluster, publisher: str) -> None:
    with rows_that_wait(cluster, publisher) as primary:
        cluster.kill(primary)
        cluster.start(primary)


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
def test_no_row_is_lost_when_only_the_postmaster_dies(
    cluster: ConfiguredCluster, publisher: str
) -> None:
    """The worker stops waiting, and confirms the rows, unless the guard kills it first."""
    with rows_that_wait(cluster, publisher) as primary:
        ((end,),) = execute(publisher, "SELECT pg_current_wal_lsn()::text")
        sent = f"SELECT 1 FROM pg_stat_replication WHERE sent_lsn >= '{end}'"
        until("the rows are sent", lambda: execute(publisher, sent))
        node = cluster.node(primary)
        with faults.frozen([node.guard]):
            faults.kill_at_once([node.postmaster])
            confirmed = f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= '{end}'"
            until("the worker has confirmed the rows", lambda: execute(publisher, confirmed))


def test_the_mode_and_the_exemption_apply_at_once_also_in_a_pause(
    cluster: ConfiguredCluster, publisher: str
) -> None:
    primary = cluster.wait_passing("/primary")
    cluster.wait_passing("/replica")

    def has_checked() -> bool:
        work = cluster.cli("doctor", "--work").out.splitlines()
        return any("age of transaction IDs" in line and "ago" in line for line in work)

    until("a later check of the new primary has run", has_checked)
    assert cluster.sql(primary, LEVELS) == [("off",)]
    assert cluster.cli("pause", "--wait").code == 0
    configure(cluster, "synchronous_mode=true")
    cluster.wait_sql(primary, LEVELS, [("on",)])

    configure(cluster, "asynchronous_subscriptions=[orders]")
    cluster.sql(primary, "ALTER SUBSCRIPTION orders SET (synchronous_commit = off)")
    source = f"CONNECTION {sql.quote(publisher)} PUBLICATION orders"
    cluster.sql(primary, f"CREATE SUBSCRIPTION later {source} WITH (connect = false)")
    cluster.wait_sql(primary, LEVELS, [("off",), ("on",)])
