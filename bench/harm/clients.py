"""A client on each member's host, with one lasting session to that member."""

import itertools
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import psycopg

from bench.harm.cluster import connect
from bench.harm.history import Commit, History, Reign
from tests.rigs.chaos.net import Host

CREATE = "CREATE TABLE harm (key bigint)"
KEYS = "SELECT key FROM harm"
_EVERY_S = 0.1
_RECONNECT_S = 0.2
_WAL_FILE = (
    "SELECT CASE WHEN NOT pg_is_in_recovery() THEN pg_walfile_name(pg_current_wal_lsn()) END"
)


class Clients:
    """They write while their member is out of recovery, never give up on a statement, and run
    until the process ends."""

    def __init__(self, members: Sequence[Host]) -> None:
        self.history = History()
        self._keys = itertools.count()
        self._in_session = dict.fromkeys((host.name for host in members), False)
        for host in members:
            threading.Thread(target=self._run, args=[host], daemon=True).start()

    def are_served(self) -> bool:
        """Return whether every client has a session, and one has just committed."""
        recent = any(time.monotonic() - c.time < 1.0 for c in self.history.commits[-1:])
        return recent and all(self._in_session.values())

    def _run(self, host: Host) -> None:
        known_start = None
        while True:
            with suppress(psycopg.Error), connect(host) as conn:
                start = _value(conn, "SELECT pg_postmaster_start_time()")
                if start != known_start:
                    known_start = start
                    self.history.starts.append(time.monotonic())
                self._in_session[host.name] = True
                while not conn.closed:
                    with suppress(psycopg.Error):
                        self._write(conn, host)
                    time.sleep(_EVERY_S)
                self._in_session[host.name] = False
                self.history.cuts.append(time.monotonic())
            time.sleep(_RECONNECT_S)

    def _write(self, conn: psycopg.Connection, host: Host) -> None:
        """Wait for the end of recovery, and insert rows until a statement fails."""
        while (wal_file := _value(conn, _WAL_FILE)) is None:
            time.sleep(_EVERY_S)
        self.history.reigns.append(Reign(time.monotonic(), int(wal_file[:8], 16), host.name))
        while True:
            began, key = time.monotonic(), next(self._keys)
            conn.execute("INSERT INTO harm VALUES (%s)", [key])
            self.history.commits.append(Commit(time.monotonic(), key))
            time.sleep(max(0.0, began + _EVERY_S - time.monotonic()))


def _value(conn: psycopg.Connection, statement: str) -> Any:
    return conn.execute(statement.encode()).fetchall()[0][0]
