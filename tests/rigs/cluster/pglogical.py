"""A server that provides tables with pglogical."""

from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from psycopg.sql import quote

from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import PlainServer, own
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

PARAMETERS = {"shared_preload_libraries": "pglogical", "wal_level": "logical"}
"""What a provider and its subscriber need."""
TABLES = """
CREATE TABLE orders (key int PRIMARY KEY);
CREATE TABLE items (key int PRIMARY KEY REFERENCES orders)"""
COUNTS = "SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM items)"


class Provider:
    """Its tables are TABLES. `items` is added to a subscription later, without its data."""

    def __init__(self, conninfo: str) -> None:
        self._conninfo = conninfo
        self._last = 0
        execute(conninfo, f"{TABLES}; CREATE EXTENSION pglogical")
        execute(conninfo, f"SELECT pglogical.create_node('provider', {quote(conninfo)})")
        execute(conninfo, "SELECT pglogical.replication_set_add_table('default', 'orders')")

    def add_subscriber(self, conninfo: str) -> None:
        """Let this server subscribe, and wait until it has received a first row."""
        execute(conninfo, f"{TABLES}; CREATE EXTENSION pglogical")
        execute(conninfo, f"SELECT pglogical.create_node('subscriber', {quote(conninfo)})")
        source = quote(self._conninfo)
        execute(conninfo, f"SELECT pglogical.create_subscription('moving', {source})")
        ready = "SELECT 1 FROM pglogical.local_sync_status HAVING bool_and(sync_status = 'r')"
        until("the subscription has begun", lambda: execute(conninfo, ready))
        execute(self._conninfo, "SELECT pglogical.replication_set_add_table('default', 'items')")
        self.publish()
        until("the first row arrives", lambda: execute(conninfo, COUNTS) == [(1, 1)])

    def publish(self) -> None:
        """Commit a row in each table."""
        self._last += 1
        values = f"VALUES ({self._last})"
        execute(self._conninfo, f"INSERT INTO orders {values}; INSERT INTO items {values}")

    def wait_confirmed(self) -> None:
        """Wait until the subscriber has confirmed all rows, which are then never sent again."""
        ((end,),) = execute(self._conninfo, "SELECT pg_current_wal_lsn()::text")
        confirmed = f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= '{end}'"
        until("the rows are confirmed", lambda: execute(self._conninfo, confirmed))


@contextmanager
def running_provider(base: Path, bin_dir: Path) -> Generator[Provider]:
    (place := base / "provider").mkdir()
    own(place)
    server = PlainServer(place, "data", free_port(), bin_dir, "provider")
    server.initdb()
    server.configure(**PARAMETERS)
    server.start()
    try:
        yield Provider(server.conninfo)
    finally:
        server.kill()
