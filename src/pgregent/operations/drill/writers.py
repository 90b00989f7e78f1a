"""Clients that insert rows with unique keys, and record the outcome of each insert."""

import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from string.templatelib import Template

from psycopg.sql import Identifier, as_string

from pgregent.operations.drill.history import Attempt
from pgregent.operations.drill.session import DefiniteError, InDoubtError, Session

ENTRY = "entry"
_KEYS_PER_WRITER = 10_000_000
_PAUSE_S = 0.005


@dataclass(frozen=True, slots=True, kw_only=True)
class Pace:
    """A client's rate in rows per second, its timeouts, and its pause after an error (seconds)."""

    rate: float = 100.0
    connect_timeout: float = 20.0
    query_timeout: float = 5.0
    pause_when_refused: float = _PAUSE_S


@dataclass(frozen=True, slots=True, kw_only=True)
class Client:
    """One client. `number` selects its range of keys; `path` names the server it writes to."""

    number: int
    conninfo: str
    path: str = ENTRY
    pace: Pace = Pace()


def identifier(table: str) -> Identifier:
    return Identifier(*table.split("."))


def create_table(table: str) -> Template:
    """Return the statement that creates the clients' table. The key has no unique index: a
    duplicate row must be detected, not rejected."""
    columns = t"key bigint NOT NULL, path pg_catalog.text NOT NULL"
    return t"CREATE TABLE IF NOT EXISTS {identifier(table):i} ({columns:q})"


@dataclass(slots=True)
class _Writer:
    client: Client
    insert: str
    stop: threading.Event
    history: list[Attempt] = field(default_factory=list[Attempt])
    session: Session | None = None

    def run(self) -> None:
        next_start = time.monotonic()
        while not self.stop.is_set():
            pace = self.client.pace
            next_start = max(time.monotonic(), next_start + 1 / pace.rate)
            if not self.attempt():
                self.stop.wait(pace.pause_when_refused)
            self.stop.wait(max(0.0, next_start - time.monotonic()))
        self.close()

    def close(self) -> None:
        if self.session:
            self.session.close()
        self.session = None

    def attempt(self) -> bool:
        client = self.client
        key = client.number * _KEYS_PER_WRITER + len(self.history)
        start = time.monotonic()
        try:
            if self.session is None:
                self.session = Session(client.conninfo, client.pace.connect_timeout)
                start = time.monotonic()
            values = (str(key), client.path)
            rows = self.session.execute(self.insert, values, client.pace.query_timeout)
        except (DefiniteError, InDoubtError) as error:
            outcome = "fail" if isinstance(error, DefiniteError) else "unknown"
            end = time.monotonic()
            detail = str(error)
            if outcome == "unknown" or client.path == ENTRY:
                self.close()
            self.history.append(
                Attempt(
                    key=key,
                    path=client.path,
                    start=start,
                    end=end,
                    outcome=outcome,
                    timeline=None,
                    detail=detail,
                )
            )
            return False
        timeline = int(rows[0][0] or "0", 16)
        end = time.monotonic()
        self.history.append(
            Attempt(
                key=key, path=client.path, start=start, end=end, outcome="ok", timeline=timeline
            )
        )
        return True


class Writers:
    """A thread for each client, which writes to `table` until `stop`. Use as a context manager.
    `history` is safe to read at any time."""

    def __init__(self, table: str, clients: Sequence[Client]) -> None:
        self._stop = threading.Event()
        self._began = time.monotonic()
        insert = as_string(
            t"INSERT INTO {identifier(table):i} VALUES ($1, $2)"
            t" RETURNING pg_catalog.left("
            t"pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_insert_lsn()), 8)"
        )
        self._writers = [_Writer(client, insert, self._stop) for client in clients]
        self._threads = [threading.Thread(target=w.run, daemon=True) for w in self._writers]

    def __enter__(self) -> Writers:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    @property
    def history(self) -> list[Attempt]:
        """A copy of all records so far."""
        return [attempt for writer in self._writers for attempt in list(writer.history)]

    def stop(self, timeout: float = 30.0) -> None:
        """Let every client finish its attempt."""
        self._stop.set()
        for thread in self._threads:
            thread.join(timeout)
            assert not thread.is_alive(), "a writer did not stop within its own timeouts"

    def since(self, moment: float) -> list[Attempt]:
        """Return the attempts that began after `moment`."""
        found: list[Attempt] = []
        for writer in self._writers:
            for attempt in reversed(writer.history):
                if attempt.start <= moment:
                    break
                found.append(attempt)
        return found

    def acknowledged_since(self, moment: float, path: str = ENTRY) -> int:
        """Count the attempts on `path` that began after `moment` and were acknowledged."""
        return sum(a.path == path and a.outcome == "ok" for a in self.since(moment))

    def seconds_since_commit(self) -> float:
        """Return the seconds since the last acknowledged row."""
        last = self._began
        for writer in self._writers:
            ends = (a.end for a in reversed(writer.history) if a.outcome == "ok")
            last = max(last, next(ends, last))
        return time.monotonic() - last
