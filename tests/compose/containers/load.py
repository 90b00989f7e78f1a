"""Runs writers through the entry point of a Compose project, and checks the rows that they
wrote."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import psycopg

from pgregent.operations.drill.downtime import measure_downtime
from pgregent.operations.drill.verdict import lost_or_repeated
from pgregent.operations.drill.writers import Pace
from tests.rigs.cluster.checkers import late_acknowledgements
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.waiting import until

PASSWORD = "postgres"  # the report's
ENTRY_PORT = 5435


def dsn(port: int) -> str:
    return (
        f"host=127.0.0.1 port={port} user=postgres password={PASSWORD} dbname=postgres "
        "connect_timeout=20"
    )


def query(port: int, sql: str) -> list[tuple[object, ...]]:
    """Run one statement in a new session, and return its rows, if any."""
    with psycopg.connect(dsn(port), autocommit=True) as connection:
        cursor = connection.execute(sql)  # pyright: ignore[reportArgumentType, reportCallIssue]
        return cursor.fetchall() if cursor.description else []


@dataclass
class Load:
    """The running writers, with the times of their start and of the fault."""

    writers: Writers
    began: float
    fault: float = 0.0

    def strike(self) -> None:
        self.fault = time.monotonic()

    def resumes(self) -> None:
        """Wait for writes that begin from now on: call this once the fault has struck."""
        struck = time.monotonic()
        until("writes go on", lambda: self.writers.acknowledged_since(struck) > 20)


@contextmanager
def load(first_number: int, port: int = ENTRY_PORT) -> Iterator[Load]:
    """Run writers during the block. Then check that each acknowledged row exists exactly once."""
    query(port, CREATE)
    pace = Pace(rate=25.0, connect_timeout=20.0, query_timeout=30.0, pause_when_refused=0.05)
    with Writers(dsn(port), first_number=first_number, through_entry=2, pace=pace) as writers:
        running = Load(writers, time.monotonic())
        until("the first writes", lambda: writers.acknowledged_since(running.began) > 20)
        yield running
        writers.stop()
    history = writers.history
    low, high = (n * 10_000_000 for n in (first_number, writers.next_number))
    rows = query(port, f"SELECT key FROM {TABLE} WHERE key >= {low} AND key < {high}")
    keys = [int(str(row[0])) for row in rows]
    assert lost_or_repeated(history, keys) == []
    assert late_acknowledgements(history) == []


def outage_ms(running: Load) -> float:
    """Return the write downtime at the entry point around the fault, in milliseconds."""
    found = measure_downtime(running.writers.history, "entry", running.fault, float("inf"))
    return found.gap * 1000
