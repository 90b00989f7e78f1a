"""A competitor's overhead while clients write: memory and CPU of all processes except the three
servers, and the share of the commits that is left with these processes running."""

import os
import signal
import subprocess
import time
from collections.abc import Generator, Iterable
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import psycopg

from bench.race.competitor import Competitor, conninfo
from bench.workloads import value
from tests.rigs.cluster.processes import pss_bytes, send

_PGBENCH = ("-n", "-N", "-M", "prepared", "-c", "8", "-j", "2", "-T", "3600")
_CPU_S = 2.0
_STOPPED_S = 0.25
"""Too short for any competitor to suspect a failure."""
_CATCH_UP_S = 0.05
"""Not counted: the resumed processes do what became due while they were stopped."""
_RUNNING_S = 0.5


@dataclass(frozen=True, slots=True)
class Cost:
    """One run of pgbench. `cpu_percent` is of one core."""

    competitor: str
    synchronous: bool
    commits_per_s: float
    pss_mb: float
    cpu_percent: float
    commits_percent: list[float]
    """The commit rate of each slice with the tool running, relative to the slices before and after
    it, in which the tool was stopped."""


def measure_cost(competitor: Competitor, slices: int) -> Cost:
    """Measure a competitor whose cluster is healthy. Raises RuntimeError and psycopg.Error."""
    dsn = conninfo(competitor.wait_ready())
    competitor.run(["pgbench", "-i", "-q", dsn], competitor.base)
    agents = competitor.agents()
    with _run_pgbench(competitor, dsn), psycopg.connect(dsn, autocommit=True) as conn:
        before, start = _cpu_seconds(agents), time.monotonic()
        time.sleep(_CPU_S)
        agents = competitor.agents()
        cpu = (_cpu_seconds(agents) - before) / (time.monotonic() - start) * 100
        pss = sum(map(pss_bytes, agents)) / 1e6
        running: list[float] = []
        stopped = [_rate_without(agents, conn)]
        for _ in range(slices):
            time.sleep(_CATCH_UP_S)
            running.append(_commit_rate(conn, _RUNNING_S))
            stopped.append(_rate_without(agents, conn))
    percent = [200 * rate / (sum(stopped[i : i + 2]) or 1) for i, rate in enumerate(running)]
    return Cost(competitor.title, competitor.synchronous, median(running), pss, cpu, percent)


@contextmanager
def _run_pgbench(competitor: Competitor, dsn: str) -> Generator[None]:
    command = [str(competitor.bin_dir / "pgbench"), *_PGBENCH, dsn]
    with subprocess.Popen(
        command,
        env=competitor.environment,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            yield
            if process.poll() is not None:
                raise RuntimeError(f"pgbench ended early: {process.communicate()[1][-300:]}")
        finally:
            process.kill()


def _rate_without(agents: set[int], conn: psycopg.Connection) -> float:
    send(agents, signal.SIGSTOP)
    try:
        return _commit_rate(conn, _STOPPED_S)
    finally:
        send(agents, signal.SIGCONT)


def _commit_rate(conn: psycopg.Connection, seconds: float) -> float:
    """Return the transaction IDs completed per second; each of pgbench's transactions takes one."""
    query = (
        "SELECT ARRAY[pg_snapshot_xmax(pg_current_snapshot())::text::numeric,"
        " extract(epoch FROM statement_timestamp())]"
    )
    first, start = value(conn, query)
    time.sleep(seconds)
    last, end = value(conn, query)
    return float((last - first) / (end - start))


def _cpu_seconds(pids: Iterable[int]) -> float:
    """Return the CPU time of these processes and of their exited children."""
    ticks = 0
    for pid in pids:
        with suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")
