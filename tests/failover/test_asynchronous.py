"""Tests failovers of a real asynchronous cluster. The new primary may lack only the last commits of
a dead host, and those are kept for the operator."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import psycopg
import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import kill_node, kill_postgres
from tests.rigs.cluster.leases import short_lease_standbys
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.processes import titled
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(14)

KEPT = "SELECT i FROM kept"
FILL = (
    "SELECT pg_logical_emit_message(false, 'test', repeat(md5(n::text), 32768))"
    " FROM generate_series(1, {megabytes}) n"
)
"""Writes WAL. The sockets of a frozen standby hold about 4 MB, and up to 36 MB after heavy use."""


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir) as found:
        changes = (
            "synchronous_mode=false",
            "primary_silence_timeout=1.3",
            f"maximum_lag_on_failover={1 << 30}",
        )
        options = [word for change in changes for word in ("-s", change)]
        done = found.cli("edit-config", *options, "--force", "-q")
        assert done.code == 0, done.message
        expected = "commits wait for no standby"
        until("asynchronous commits", lambda: expected in found.cli("why").out)
        yield found


def test_the_last_commits_of_a_dead_host_are_lost_and_kept(cluster: Cluster) -> None:
    primary = cluster.primary()
    direct = cluster.direct(primary)
    execute(direct, "CREATE TABLE kept (i int)")
    execute(direct, "INSERT INTO kept VALUES (1)")
    for name in cluster.standbys():
        until("replication", partial(execute, cluster.direct(name), KEPT), ignoring=psycopg.Error)
    api_url = cluster.members[primary].api_url
    until("the short lease", lambda: short_lease_standbys(api_url) == 2)
    receivers = _receivers(cluster)
    with frozen({cluster.up_pid}):
        with frozen(receivers):
            execute(direct, FILL.format(megabytes=48))
            execute(direct, "INSERT INTO kept VALUES (2)")
            kill_node(cluster, primary)
        others = [name for name in cluster.members if name != primary]
        until("another primary", lambda: bool(cluster.writable(others)))
    new = cluster.wait_healthy()
    assert new != primary
    assert execute(cluster.direct(new), KEPT) == [(1,)]
    (kept,) = cluster.members[primary].data_dir.parent.glob("*.lost-wal-*")
    assert any(kept.iterdir())


@pytest.mark.timing
def test_a_standby_takes_what_it_lacks_from_the_disk_of_a_dead_postgres(cluster: Cluster) -> None:
    """The standby has 5 s for that. Then the old primary starts again, and may win instead."""
    primary = cluster.wait_healthy()
    direct = cluster.direct(primary)
    execute(direct, "CREATE TABLE taken (i int)")
    receivers = _receivers(cluster)
    with frozen(receivers):
        execute(direct, FILL.format(megabytes=17))
        execute(direct, "INSERT INTO taken VALUES (1)")
        kill_postgres(cluster, primary)
    assert cluster.wait_healthy() != primary
    assert execute(cluster.direct(cluster.primary()), "SELECT i FROM taken") == [(1,)]


def _receivers(cluster: Cluster) -> set[int]:
    return {
        pid
        for name in cluster.standbys()
        for pid in titled(cluster.postgres_processes(name), "walreceiver")
    }
