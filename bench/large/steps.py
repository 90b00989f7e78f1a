"""What pgregent's operations and their bare counterparts share, so that both are measured alike."""

import os
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import psycopg

from bench.large.results import Figure
from bench.wal_position import move_to_middle
from bench.workloads import connect, value
from pgregent.common.adapters.faults import frozen, kill_at_once
from pgregent.operations.drill.downtime import measure_downtime
from pgregent.operations.drill.history import Attempt, acknowledged
from pgregent.operations.drill.writers import ENTRY
from tests.rigs.cluster.command import clean_environment
from tests.rigs.cluster.plain import as_servers_user
from tests.rigs.cluster.processes import titled
from tests.rigs.cluster.writers import TABLE, Writers
from tests.rigs.waiting import until

LIMIT_S = 3 * 3600.0
_COMMITS = 40

Figures = dict[str, Figure]
Steps = dict[str, Callable[[], Figures]]


def since(began: float, note: str = "") -> Figure:
    return Figure(time.monotonic() - began, note)


def run_program(*command: object, cwd: Path) -> None:
    """Run a program as PostgreSQL's user. Raises RuntimeError."""
    done = subprocess.run(
        [*as_servers_user(), *map(str, command)],
        cwd=cwd,
        env=clean_environment(PGUSER="postgres"),
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )
    if done.returncode:
        raise RuntimeError(f"{command[0]} failed:\n{(done.stdout + done.stderr)[-2000:]}")


def wait_until(dsn: str, query: str) -> None:
    """Wait until the server accepts a session, and the query's result is true."""
    conn = until("a login", lambda: connect(dsn), timeout=LIMIT_S, ignoring=psycopg.Error)
    with conn:
        until(query, lambda: value(conn, query), timeout=LIMIT_S, every=0.05)


def wait_streaming(primary: str) -> None:
    wait_until(
        primary,
        "SELECT count(*) = 1 FROM pg_stat_replication"
        " WHERE state = 'streaming' AND replay_lsn IS NOT NULL",
    )


def settle(*, primary: str, standby: str) -> None:
    """Leave nothing to replay, write or archive, and stop in the middle of a WAL segment."""
    move_to_middle(primary)
    with connect(primary) as conn:
        conn.execute("CHECKPOINT")
        end = value(conn, "SELECT pg_current_wal_flush_lsn()")
    wait_until(standby, f"SELECT pg_last_wal_replay_lsn() >= '{end}'")
    with connect(standby) as conn:
        conn.execute("CHECKPOINT")
    wait_archived(primary)
    os.sync()


def wait_archived(primary: str) -> None:
    wait_until(primary, "SELECT count(*) = 0 FROM pg_ls_archive_statusdir() WHERE name ~ 'ready'")


def wait_caught_up(primary: str) -> None:
    """Wait until the standby streams, and has replayed the WAL that the primary has now."""
    with connect(primary) as conn:
        end = value(conn, "SELECT pg_current_wal_flush_lsn()")
    wait_until(
        primary,
        "SELECT count(*) = 1 FROM pg_stat_replication"
        f" WHERE state = 'streaming' AND replay_lsn >= '{end}'",
    )


def crash_after_local_commit(dsn: str, postmaster: int, processes: Callable[[], set[int]]) -> float:
    """Kill a primary just after a commit that its standby lacks, and return the time."""
    with connect(dsn) as conn:
        conn.execute("SET synchronous_commit = local")
        pids = processes()
        with frozen(titled(pids, "walsender")):
            conn.execute("CREATE TABLE diverged ()")
            return kill_at_once([postmaster, *pids])


def wait_commits(writers: Writers) -> None:
    began = time.monotonic()
    until("clients commit", lambda: writers.acknowledged_since(began) >= _COMMITS, timeout=LIMIT_S)


def downtime(history: Sequence[Attempt], fault: float, primary: str) -> Figure:
    """Return the write downtime, after checking that no acknowledged row is lost."""
    with connect(primary) as conn:
        keys = set(value(conn, f"SELECT array_agg(key) FROM {TABLE}"))
    lost = {attempt.key for attempt in acknowledged(history)} - keys
    assert not lost, f"{len(lost)} acknowledged rows are lost"
    return Figure(measure_downtime(history, ENTRY, fault, time.monotonic()).gap)
