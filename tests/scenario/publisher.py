"""Runs a server to which the cluster subscribes, and a writer on it."""

import itertools
import threading
from collections import Counter
from collections.abc import Generator, Iterable
from contextlib import contextmanager

from psycopg import sql

from pgregent.common.utilities.postgresql_versions import Since
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import PlainServer
from tests.rigs.ports import free_port
from tests.scenario.hosts import directory
from tests.scenario.system import System, wait_through_errors

_TABLE = "CREATE TABLE orders (key bigint)"
"""It has no primary key, so that a row which is applied twice does not stop the worker."""
_KEYS = "SELECT key FROM orders"
_PAUSE_S = 0.05


def _counted(rows: Iterable[tuple[int]]) -> Counter[int]:
    return Counter(key for (key,) in rows)


class Publisher:
    """The subscription has PostgreSQL's default options."""

    def __init__(self, system: System) -> None:
        self._system = system
        host = directory(system.machine.base / "publisher")
        self._server = PlainServer(host, "data", free_port(), system.machine.bin_dir, "publisher")
        self._keys = itertools.count(1)
        self._stop = threading.Event()
        self._may_write = threading.Lock()
        self._writer = threading.Thread(target=self._write, daemon=True)

    def start(self) -> None:
        self._server.initdb()
        self._server.configure(
            wal_level="logical",
            shared_buffers="16MB",
            dynamic_shared_memory_type="mmap",
            wal_keep_size="0",
            wal_sender_timeout="20s",
        )
        self._server.start()
        execute(self._server.conninfo, f"{_TABLE}; CREATE PUBLICATION orders FOR TABLE orders")
        self._system.execute(_TABLE)
        self._subscribe()
        self._writer.start()

    def stop(self) -> None:
        self._stop.set()
        if self._writer.is_alive():
            self._writer.join()

    def _write(self) -> None:
        with self._server.connect() as conn:
            while not self._stop.wait(_PAUSE_S):
                with self._may_write:
                    conn.execute("INSERT INTO orders VALUES (%s)", (next(self._keys),))

    def _subscribe(self) -> None:
        source = sql.quote(self._server.conninfo)
        self._system.execute(f"CREATE SUBSCRIPTION orders CONNECTION {source} PUBLICATION orders")

    def subscribe_again(self) -> None:
        """Drop the subscription, and copy the table again."""
        self._system.execute("DROP SUBSCRIPTION IF EXISTS orders")
        self._system.execute("TRUNCATE orders")
        self._subscribe()

    @contextmanager
    def during_upgrade(self, old: int) -> Generator[None]:
        """Keep the worker from writing, because an upgrade waits until the cluster's consumers have
        all commits. `old` is the major version before the upgrade, which may be cancelled."""
        system = self._system
        if old >= Since.UPGRADE_KEEPS_SLOTS:
            system.execute("ALTER SUBSCRIPTION orders DISABLE")
            yield
            system.execute("ALTER SUBSCRIPTION orders ENABLE")
            return
        # The subscription forgets its position and its table, as the upgrade's check says.
        with self._may_write:
            ((end,),) = execute(self._server.conninfo, "SELECT pg_current_wal_lsn()::text")
            confirmed = f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= '{end}'"
            wait_through_errors(
                "the subscription has confirmed all rows",
                lambda: execute(self._server.conninfo, confirmed),
            )
            yield
            system.execute("ALTER SUBSCRIPTION orders ENABLE")
            system.execute("ALTER SUBSCRIPTION orders REFRESH PUBLICATION WITH (copy_data = false)")

    def is_enabled(self) -> bool:
        return self._system.execute("SELECT subenabled FROM pg_subscription") == [(True,)]

    def is_protected(self) -> bool:
        """Return whether the subscription's commits wait for the synchronous standbys."""
        return self._system.execute("SELECT subsynccommit FROM pg_subscription") == [("on",)]

    def differences(self) -> tuple[set[int], set[int]]:
        """Wait until the cluster has a new row. Return the earlier keys that it lacks, and those
        that it has more often than the publisher."""
        assert self._writer.is_alive(), "the publisher's writer has ended"
        published = _counted(execute(self._server.conninfo, _KEYS))
        marker = next(self._keys)
        execute(self._server.conninfo, f"INSERT INTO orders VALUES ({marker})")
        wait_through_errors(
            "the subscription applies a new row",
            lambda: self._system.execute(f"{_KEYS} WHERE key = {marker}"),
        )
        applied = _counted(self._system.execute(_KEYS))
        by_now = _counted(execute(self._server.conninfo, _KEYS))
        return set(published - applied), set(applied - by_now)
