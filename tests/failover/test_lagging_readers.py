"""Tests that the connections of pools leave a real standby that stays behind, through each entry
point."""

from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import psycopg
import pytest

from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.cluster.local_haproxy import local_haproxy, running
from tests.rigs.cluster.plain import as_servers_user
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("haproxy", "pgbouncer")

ERRORS = (psycopg.Error,)
SET_UP = """
CREATE ROLE reader LOGIN PASSWORD 'reads';
CREATE TABLE counter AS SELECT 0 AS n; GRANT SELECT ON counter TO reader
"""


@contextmanager
def haproxy(cluster: ConfiguredCluster) -> Generator[int]:
    """Run HAProxy and its watcher, and yield the read-only port."""
    with local_haproxy(cluster) as entry:
        yield entry.read_only_port


@contextmanager
def pgbouncer(cluster: ConfiguredCluster, behind: int) -> Generator[int]:
    """Run a PgBouncer that pools its connections to this port, and yield its own."""
    port = free_port()
    users = cluster.base / "users.txt"
    users.write_text('"reader" "reads"\n')
    file = cluster.base / "pgbouncer.ini"
    file.write_text(
        f"[databases]\npostgres = host={HOST} port={behind}\n"
        f"[pgbouncer]\nlisten_addr = {HOST}\nlisten_port = {port}\nunix_socket_dir =\n"
        f"auth_type = trust\nauth_file = {users}\npool_mode = transaction\nserver_login_retry = 1\n"
    )
    with running(cluster.base / "pgbouncer.log", *as_servers_user(), "pgbouncer", file):
        yield port


class Reader:
    """A pool of one connection, which is replaced only if it fails."""

    def __init__(self, port: int) -> None:
        self._conninfo = f"host={HOST} port={port} user=reader password=reads dbname=postgres"
        self._conn: psycopg.Connection | None = None

    def read(self) -> tuple[int, int]:
        """Return the server's port, and the counter there."""
        if self._conn is None or self._conn.closed:
            self._conn = psycopg.connect(self._conninfo, autocommit=True, prepare_threshold=None)
        ((port, count),) = self._conn.execute("SELECT inet_server_port(), n FROM counter")
        return port, count

    def wait_for(self, port: int, count: int) -> None:
        wanted = port, count
        until(f"it reads {wanted}", lambda: self.read() == wanted, ignoring=ERRORS)

    def close(self) -> None:
        if self._conn is not None:
            self._conn.close()


@pytest.fixture
def two(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(bin_dir, ("a", "b"), {"read_only_max_lag": 2}) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.sql("a", SET_UP)
        cluster.start("b").wait_passing("/replica", "b")
        until("b streams", lambda: cluster.passes("/replica?replication_state=streaming"))
        yield cluster


@pytest.mark.postgresql(15)
def test_pools_move_to_the_primary(two: ConfiguredCluster, tmp_path: Path) -> None:
    with ExitStack() as stack:
        gate = stack.enter_context(local_gate(tmp_path, f"--agent={two.members['b'].api_url}"))
        ports = [gate.read_only_port, stack.enter_context(haproxy(two))]
        for port in ports:
            until("it uses b", lambda port=port: uses(port) == two.ports["b"], ignoring=ERRORS)
        ports.append(stack.enter_context(pgbouncer(two, gate.read_only_port)))
        readers = [Reader(port) for port in ports]
        for reader in readers:
            stack.callback(reader.close)
            reader.wait_for(two.ports["b"], 0)
        two.sql("b", "SELECT pg_wal_replay_pause()")
        two.sql("a", "UPDATE counter SET n = 1")
        for reader in readers:
            reader.wait_for(two.ports["a"], 1)


def uses(port: int) -> int:
    """Return the port of the server to which a new session is sent."""
    with closing(Reader(port)) as reader:
        return reader.read()[0]
