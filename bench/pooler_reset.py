"""Measures the CPU time that PgBouncer and PostgreSQL take for a transaction, with and without the
DISCARD ALL after it. Runs of pgbench alternate between two PgBouncers in front of one server."""

import statistics
import subprocess
from dataclasses import dataclass
from pathlib import Path

from bench.cpu_time import cpu_seconds
from bench.tables import markdown, print_progress
from tests.rigs import newest
from tests.rigs.cluster.command import clean_environment
from tests.rigs.cluster.lone_pooler import LonePooler, lone_pooler
from tests.rigs.cluster.plain import PlainCluster, PlainServer

CLIENTS = 4


@dataclass(frozen=True, slots=True)
class Workload:
    script: str
    protocol: str
    transactions: int
    """For each client in one run."""
    application_name: str = ""
    """After each reset, PgBouncer has to set it again."""


WORKLOADS = {
    "one SELECT": Workload("select-only", "extended", 1500),
    "one SELECT, with application_name": Workload("select-only", "extended", 1500, "bench"),
    "one prepared SELECT, with application_name": Workload(
        "select-only", "prepared", 1500, "bench"
    ),
    "TPC-B, with application_name": Workload("tpcb-like", "extended", 250, "bench"),
    "prepared TPC-B, with application_name": Workload("tpcb-like", "prepared", 250, "bench"),
}


def _cpu_seconds(server: PlainServer, pooler: LonePooler) -> float:
    query = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> %s"
    with server.connect() as conn:
        backends = [pid for (pid,) in conn.execute(query, [conn.info.backend_pid])]
    return sum(map(cpu_seconds, [pooler.pid, *backends]))


def _microseconds(server: PlainServer, pooler: LonePooler, load: Workload) -> float:
    options = f"-c{CLIENTS}", f"-t{load.transactions}", f"-b{load.script}", f"-M{load.protocol}"
    conninfo = f"{pooler.conninfo} application_name='{load.application_name}'"
    before = _cpu_seconds(server, pooler)
    command = [server.bin_dir / "pgbench", "--no-vacuum", *options, conninfo]
    subprocess.run(command, env=clean_environment(), stdout=subprocess.DEVNULL, check=True)
    return (_cpu_seconds(server, pooler) - before) / (CLIENTS * load.transactions) * 1e6


def price_of_reset(bin_dir: Path, rounds: int) -> str:
    """Return the Markdown table. It uses the newest PgBouncer, which tracks prepared statements."""
    program = newest.bin_dir() / "pgbouncer"
    print_progress(f"PgBouncer {newest.versions()['pgbouncer']}")
    rows: list[list[str]] = []
    with PlainCluster(bin_dir, nodes=1) as cluster:
        server = cluster.servers[0]
        server.run("pgbench", "--initialize", f"--scale={CLIENTS}", server.conninfo)
        with (
            lone_pooler(server, program, "server_reset_query_always = 0") as plain,
            lone_pooler(server, program) as resetting,
        ):
            for name, load in WORKLOADS.items():
                _, *pairs = (  # The first pair opens the server connections, and warms them up.
                    [_microseconds(server, pooler, load) for pooler in (plain, resetting)]
                    for _ in range(rounds + 1)
                )
                added = [after - before for before, after in pairs]
                medians = map(statistics.median, (*zip(*pairs, strict=True), added))
                figures = (*medians, min(added), max(added))
                rows.append([name, *(f"{figure:.0f}" for figure in figures)])
                print_progress(str(rows[-1]))
    heads = ["transaction", "median µs without", "with DISCARD ALL", "added", "least", "most"]
    return markdown(heads, rows)
