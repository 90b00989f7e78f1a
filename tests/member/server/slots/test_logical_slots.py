"""Tests that a logical subscriber misses nothing through the failovers of a real cluster, whose
members all keep its slot."""

import itertools
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.cluster import servers
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import kill_node, kill_postgres
from tests.rigs.cluster.plain import PlainCluster
from tests.rigs.suites.postgresql import on
from tests.rigs.waiting import until

SLOTS = "slots.cdc.type=logical", "slots.cdc.database=app", "slots.cdc.plugin=pgoutput"


class Writer:
    """Commits one row after the other through the entry point, and notes those acknowledged."""

    def __init__(self, dsn: str) -> None:
        self._dsn, self._over = dsn, threading.Event()
        self.acknowledged: set[int] = set()

    @contextmanager
    def writing(self) -> Iterator[None]:
        thread = threading.Thread(target=self._write)
        thread.start()
        try:
            yield
        finally:
            self._over.set()
            thread.join(30)

    def _write(self) -> None:
        numbers = itertools.count(10)
        while not self._over.is_set():
            try:
                with psycopg.connect(self._dsn, autocommit=True) as conn:
                    while not self._over.wait(0.01):
                        number = next(numbers)
                        conn.execute("INSERT INTO t VALUES (%s)", (number,))
                        self.acknowledged.add(number)
            except psycopg.Error:
                self._over.wait(0.01)

    def more(self, rows: int) -> None:
        """Wait until so many more are acknowledged."""
        wanted = len(self.acknowledged) + rows
        until("rows", lambda: len(self.acknowledged) >= wanted)


def has_slot(cluster: Cluster, name: str) -> bool:
    """Whether the member has the slot; False where its server is being started again."""
    try:
        with psycopg.connect(cluster.superuser(name)) as conn:
            query = "SELECT FROM pg_replication_slots WHERE slot_name = 'cdc'"
            return conn.execute(query).fetchone() is not None
    except psycopg.OperationalError:
        return False


def wait_for_slots(cluster: Cluster) -> None:
    for name in cluster.members:
        until(f"the slot of {name}", partial(has_slot, cluster, name))


@contextmanager
def publisher(bin_dir: Path) -> Iterator[Cluster]:
    """Three members that keep the logical slot `cdc`."""
    with Cluster(bin_dir) as found:
        found.wait_healthy()
        done = found.cli("edit-config", *(f"--set={s}" for s in SLOTS), "--force")
        assert done.code == 0, done.message
        done = found.cli("restart", "--force")
        assert done.code == 0, done.message
        wait_for_slots(found)
        yield found


@pytest.mark.parametrize(
    "version", [on(v, v, "publisher-", exhaustive=v not in (15, 18)) for v in range(14, 19)]
)
def test_a_subscriber_misses_nothing(version: int, plain: PlainCluster) -> None:
    with publisher(servers.bin_dir_of(version)) as cluster, subscribe(cluster, plain) as subscriber:
        lose_a_commit_that_no_standby_has(cluster, subscriber, version)
        fail_over_under_writes(cluster, subscriber, plain)


def lose_a_commit_that_no_standby_has(
    cluster: Cluster, subscriber: psycopg.Connection[Any], version: int
) -> None:
    """From PostgreSQL 17 on, the subscriber does not get it. Before, it does, and must not miss
    the new primary's commits that would have lower LSNs."""
    old = cluster.primary()

    def rows() -> set[int]:
        return {n for (n,) in subscriber.execute("SELECT n FROM t")}

    with psycopg.connect(cluster.superuser(old), dbname="app", autocommit=True) as conn:
        conn.execute("INSERT INTO t VALUES (1)")
        until("the first row", rows)
        if version < 17:
            until("the note", lambda: "[slot_unprotected]" in cluster.cli("doctor").out)
        senders = "SELECT active_pid FROM pg_replication_slots WHERE active AND plugin IS NULL"
        held = "SELECT FROM pg_stat_activity WHERE wait_event = 'WaitForStandbyConfirmation'"
        with frozen([pid for (pid,) in conn.execute(senders)]):
            conn.execute("SET synchronous_commit = local")
            conn.execute("SELECT pg_logical_emit_message(true, 'x', repeat('x', 20000000))")
            conn.execute("INSERT INTO t VALUES (2)")
            if version < 17:
                until("the second row", lambda: 2 in rows())
            else:
                until("a waiting walsender", lambda: conn.execute(held).rowcount)
            kill_node(cluster, old)
        conn.close()
    cluster.wait_healthy()
    with psycopg.connect(cluster.dsn, autocommit=True) as conn:
        conn.execute("INSERT INTO t VALUES (3)")
        published = {n for (n,) in conn.execute("SELECT n FROM t")}
    until("the third row", lambda: 3 in rows())
    assert rows() == (published | {2} if version < 17 else published)


@contextmanager
def subscribe(cluster: Cluster, plain: PlainCluster) -> Iterator[psycopg.Connection[Any]]:
    """A session at a subscriber to the table t, which it reads from whichever is the primary."""
    superuser = cluster.superuser(cluster.primary())
    with psycopg.connect(superuser, dbname="app", autocommit=True) as conn:
        conn.execute("CREATE TABLE t (n int PRIMARY KEY); GRANT ALL ON t TO PUBLIC")
        conn.execute("CREATE PUBLICATION p FOR TABLE t")
    members = cluster.members.values()
    anywhere = psycopg.conninfo.make_conninfo(
        superuser,
        dbname="app",
        host=",".join(m.host for m in members),
        port=",".join(str(m.port) for m in members),
        target_session_attrs="read-write",
        connect_timeout=2,
    )
    subscriber = psycopg.connect(plain.servers[0].conninfo, autocommit=True)
    with subscriber:
        subscriber.execute("ALTER SYSTEM SET wal_retrieve_retry_interval = '100ms'")
        subscriber.execute("SELECT pg_reload_conf()")
        subscriber.execute("CREATE TABLE t (n int PRIMARY KEY)")
        subscriber.execute(
            f"CREATE SUBSCRIPTION s CONNECTION '{anywhere}' PUBLICATION p"
            " WITH (slot_name = cdc, create_slot = false, copy_data = false)".encode()
        )
        yield subscriber


def fail_over_under_writes(
    cluster: Cluster, subscriber: psycopg.Connection[Any], plain: PlainCluster
) -> None:
    writer = Writer(cluster.dsn)
    with writer.writing():
        for kill in (kill_postgres, kill_node):
            wait_for_slots(cluster)
            writer.more(100)
            kill(cluster, cluster.primary())
            writer.more(1)
            cluster.wait_healthy()
    wait_for_slots(cluster)

    def missing() -> set[int]:
        return writer.acknowledged - {n for (n,) in subscriber.execute("SELECT n FROM t")}

    try:
        until("the subscriber has every row", lambda: not missing())
    except AssertionError as error:
        lacks = sorted(missing())
        raise AssertionError(
            f"{error}: it lacks {len(lacks)}, from {lacks[0]} to {lacks[-1]}, of "
            f"{len(writer.acknowledged)}\n{_slot(cluster)}\n{cluster.tail()}\n"
            f"--- subscriber\n{subscriber_log(plain)}"
        ) from None


def subscriber_log(plain: PlainCluster) -> str:
    server = plain.servers[0]
    return (server.root / f"{server.name}.log").read_text()[-4000:]


def _slot(cluster: Cluster) -> str:
    """What each member says of the slot."""
    output: list[str] = []
    for name in cluster.members:
        with psycopg.connect(cluster.superuser(name)) as conn:
            found = conn.execute("SELECT to_jsonb(s) FROM pg_replication_slots s").fetchall()
            output.append(f"{name}: {found}")
    return "\n".join(output)
