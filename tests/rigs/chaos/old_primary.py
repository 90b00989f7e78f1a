"""Keeps clients connected to a primary during a failover, and records their acknowledged
commits."""

import itertools
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import psycopg

from tests.rigs.waiting import until

TABLE = "commits"
Row = tuple[str, int]
"""A client's name, and the number of its commit."""
_PAUSE_S = 0.005
_LONG = """DO $$ BEGIN
    WHILE (pg_stat_file('{file}', true)).size IS NULL LOOP PERFORM pg_sleep({pause}); END LOOP;
    INSERT INTO {table} VALUES ('{client}', 0);
END $$"""


class OldPrimaryClients:
    """Two clients that commit fast, and a sleeping and a busy statement that each commit once the
    file `release` exists. Every client runs until its session is cut."""

    def __init__(self, conninfo: str, release: Path) -> None:
        self.acknowledged: dict[Row, float] = {}
        """When each commit was acknowledged, by time.monotonic()."""
        self._conninfo, self._release = conninfo, release
        self._threads: list[threading.Thread] = []

    def start(self) -> None:
        """Create the table, start the clients, and return once all of them run their statements."""
        self._release.unlink(missing_ok=True)
        with psycopg.connect(self._conninfo, autocommit=True) as conn:
            conn.execute(f"DROP TABLE IF EXISTS {TABLE}; CREATE TABLE {TABLE} (client text, n int)")
            for client in ("fast 1", "fast 2"):
                insert = f"INSERT INTO {TABLE} VALUES ('{client}', {{}})"
                self._spawn(client, map(insert.format, itertools.count()))
            for client, pause in (("sleeping", 0.01), ("busy", 0)):
                long = _LONG.format(file=self._release, pause=pause, table=TABLE, client=client)
                self._spawn(client, [long])
            active = "SELECT FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'DO %'"

            def are_at_work() -> bool:
                committed = all(
                    (client, 10) in self.acknowledged for client in ("fast 1", "fast 2")
                )
                return committed and conn.execute(active).rowcount == 2

            until("all clients are at work", are_at_work)

    def _spawn(self, client: str, statements: Iterable[str]) -> None:
        def run() -> None:
            with (
                suppress(psycopg.OperationalError),
                psycopg.connect(self._conninfo, autocommit=True) as conn,
            ):
                for number, statement in enumerate(statements):
                    conn.execute(statement.encode())
                    self.acknowledged[client, number] = time.monotonic()
                    time.sleep(_PAUSE_S)

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    def release(self) -> None:
        """Let the long statements commit."""
        self._release.touch()

    def have_ended(self) -> bool:
        return not any(thread.is_alive() for thread in self._threads)
