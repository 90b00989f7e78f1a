"""Tests adopting and releasing a real Patroni cluster that replicates asynchronously, which is
Patroni's default."""

import os
import signal
from pathlib import Path

import pytest

from tests.patroni.patroni_pair import done
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.dcs import etcd_servers
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("etcd")

HOSTS = ("b1", "b2", "b3")


def write(cluster: ConfiguredCluster, primary: str, row: int) -> None:
    cluster.sql(primary, f"INSERT INTO rows VALUES ({row})")
    for name in cluster.names:
        cluster.wait_sql(name, "SELECT max(i) FROM rows", [(row,)])


def check_warns_of_lag(cluster: ConfiguredCluster) -> None:
    """`adopt --check` on the primary b1, before and while all standbys receive nothing."""
    checked = cluster.on_host("b1", "adopt", "--check")
    assert "maximum_lag_on_failover (1048576 bytes)" in checked.out, checked.message
    assert "none could be promoted" not in checked.out
    assert "a network fault of up to" in checked.out and "synchronous_mode: on" in checked.out
    senders = [pid for (pid,) in cluster.sql("b1", "SELECT pid FROM pg_stat_replication")]
    try:
        for pid in senders:
            os.kill(pid, signal.SIGSTOP)
        cluster.sql("b1", "CREATE TABLE bulk AS SELECT generate_series(1, 50000)")
        assert "none could be promoted" in cluster.on_host("b1", "adopt", "--check").out
    finally:
        for pid in senders:
            os.kill(pid, signal.SIGCONT)


def beside_a_patroni(cluster: ConfiguredCluster, primary: str) -> str:
    """A Patroni was left enabled on a standby's host, which starts again. It lets the cluster be
    while the primary fails. Returns the next primary."""
    left, other = (name for name in cluster.names if name != primary)
    cluster.stop(left)
    cluster.start_patroni(left)
    cluster.wait_sql(left, "SELECT status FROM pg_stat_wal_receiver", [("streaming",)])
    until("the warning", lambda: f"running in this scope as {left}; stop it" in cluster.tail())
    cluster.kill(primary)
    cluster.wait_passing("/primary", other)
    cluster.start(primary).wait_passing("/replica", primary, left)
    assert cluster.sql(left, "SELECT pg_is_in_recovery()") == [(True,)]
    cluster.stop(left)
    # Patroni's key lasts for its ttl.
    etcd_servers.delete_below(cluster.dcs_server, f"/service/{cluster.scope}/members")
    cluster.start(left).wait_passing("/replica", primary, left)
    return other


def test_adopt_and_release(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, HOSTS, {"ttl": 20, "loop_wait": 1}, dcs="etcd") as cluster:
        cluster.start_patroni("b1")
        cluster.wait_passing("/primary", "b1")
        cluster.start_patroni("b2", "b3")
        cluster.wait_passing("/replica", "b2", "b3")
        cluster.sql("b1", "CREATE TABLE rows (i int)")
        write(cluster, "b1", 1)
        check_warns_of_lag(cluster)
        data = [(cluster.base / name / "data") for name in HOSTS]
        before = [path.stat().st_ino for path in data]

        assert cluster.patch("b1", "/config", {"pause": True}) == 200
        for name in HOSTS:
            cluster.wait_json(name, "/patroni", "pause", True)
        for name in HOSTS:
            cluster.stop(name)
        refused = cluster.on_host("b2", "adopt")
        assert refused.code == 2 and "[primary_first]" in refused.err and "b1" in refused.err
        for name in HOSTS:
            done(cluster, "adopt", name)
            cluster.start(name).wait_passing("/health", *HOSTS[: HOSTS.index(name) + 1])
        write(cluster, "b1", 2)
        assert [path.stat().st_ino for path in data] == before
        cluster.kill("b1")
        primary = cluster.wait_passing("/primary")
        cluster.start("b1").wait_passing("/replica", *(set(HOSTS) - {primary}))
        write(cluster, primary, 3)

        primary = beside_a_patroni(cluster, primary)
        write(cluster, primary, 4)

        others = [name for name in HOSTS if name != primary]
        for name in (*others, primary):
            cluster.stop(name)
        for name in (primary, *others):
            done(cluster, "release", name)
        cluster.start_patroni(primary)
        cluster.wait_passing("/primary", primary)
        cluster.start_patroni(*others)
        cluster.wait_passing("/replica", *others)
        write(cluster, primary, 5)
