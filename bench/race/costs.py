"""A competitor's overhead while clients write: memory and CPU of all processes except the three
servers, and the servers' throughput."""

import os
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from bench.race.competitor import HOST, Competitor
from bench.throughput import Pgbench
from tests.cluster.plain import PlainCluster
from tests.cluster.processes import pss_bytes

UNMANAGED = "PostgreSQL alone"
_CLIENTS, _SECONDS, _SCALE = 8, 5, 1


@dataclass(frozen=True, slots=True)
class Cost:
    """One run of pgbench. `cpu_percent` is of one core."""

    competitor: str
    synchronous: bool
    commits_per_s: float
    pss_mb: float
    cpu_percent: float


def measure_cost(competitor: Competitor) -> Cost:
    """Measure a competitor whose cluster is healthy."""
    port = competitor.wait_ready().port
    dsn = f"host={HOST} user=postgres password=unused dbname=postgres"
    bench = Pgbench(competitor.bin_dir, competitor.base, dsn)
    bench.initialise(port, _SCALE)
    before = _cpu_seconds(competitor.agents())
    start = time.monotonic()
    rate = bench.tps(port, "-N", _CLIENTS, _SECONDS)
    agents = competitor.agents()
    cpu = (_cpu_seconds(agents) - before) / (time.monotonic() - start) * 100
    pss = sum(map(pss_bytes, agents)) / 1e6
    return Cost(competitor.title, competitor.synchronous, rate, pss, cpu)


def measure_unmanaged(cluster: PlainCluster, synchronous: bool) -> Cost:
    """Measure three servers without any agent."""
    primary = cluster.servers[0]
    if not synchronous:
        with primary.connect() as conn:
            conn.execute("ALTER SYSTEM RESET synchronous_standby_names")
            conn.execute("SELECT pg_reload_conf()")
    bench = Pgbench(primary.bin_dir, cluster.root, primary.conninfo)
    bench.initialise(primary.port, _SCALE)
    return Cost(UNMANAGED, synchronous, bench.tps(primary.port, "-N", _CLIENTS, _SECONDS), 0, 0)


def _cpu_seconds(pids: Iterable[int]) -> float:
    """Return the CPU time of these processes and of their exited children."""
    ticks = 0
    for pid in pids:
        with suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")
