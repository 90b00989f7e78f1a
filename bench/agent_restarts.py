"""Check that restarting the primary's agent on a busy machine causes no failover or lost session.

python -m bench.agent_restarts --rounds 50 --load 15
"""

import argparse
import statistics
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from bench.cpu_load import BusyProcesses, running_processes
from bench.signals import exit_on_sigterm
from bench.tables import markdown, print_progress, show_logs_on_failure
from tests.rigs.cluster import servers
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import HeldSession

TIMEOUT_S = 120.0


@dataclass(frozen=True, slots=True)
class Round:
    """One restart: its duration, the number of runnable processes, and what it disrupted.
    An election that the primary cancels does not count as a failover."""

    seconds: float
    load: float
    elections: int
    failover: bool
    sessions_lost: int


def restart(cluster: Cluster, load: float) -> Round:
    """Restart the primary's agent under this load, with a direct and a proxied session open."""
    primary = cluster.wait_healthy(timeout=TIMEOUT_S)
    mark = cluster.events.mark()
    with HeldSession(cluster.dsn) as entry, HeldSession(cluster.direct(primary)) as direct:
        with BusyProcesses() as busy:
            busy.top_up(load)
            loaded = running_processes()
            began = time.monotonic()
            done = cluster.cli("agent-restart", primary, timeout=TIMEOUT_S)
            took = time.monotonic() - began
        if done.code:
            print_progress(done.message)
        cluster.wait_healthy(timeout=TIMEOUT_S)
        sessions_lost = [entry.intact(), direct.intact()].count(False)
    elections = len(cluster.events.named("election", mark, member=primary))
    failover = cluster.primary() != primary or bool(cluster.events.named("primary", mark))
    if elections or failover or sessions_lost:
        print_progress("\n".join(str(event) for event in cluster.events.since(mark)))
    return Round(took, loaded, elections, failover, sessions_lost)


def run(bin_dir: Path, rounds: int, load: float) -> list[Round]:
    """Restart the primary's agent `rounds` times."""
    found: list[Round] = []
    with Cluster(bin_dir) as cluster, show_logs_on_failure(cluster):
        for number in range(1, rounds + 1):
            found.append(restart(cluster, load))
            print_progress(f"{number}: {found[-1]}")
    return found


def report(rounds: list[Round]) -> str:
    """Return the Markdown table."""
    seconds = [r.seconds for r in rounds]
    row = [
        str(len(rounds)),
        f"{statistics.mean(r.load for r in rounds):.0f}",
        str(sum(r.elections for r in rounds)),
        str(sum(r.failover for r in rounds)),
        str(sum(r.sessions_lost for r in rounds)),
        f"{statistics.median(seconds):.1f}",
        f"{max(seconds):.1f}",
    ]
    heads = ["restarts", "load", "elections", "failovers", "sessions lost", "median s", "longest s"]
    return markdown(heads, [row])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=50)
    parser.add_argument("--load", type=float, default=15, help="number of runnable processes")
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    sys.stdout.write(report(run(options.bin_dir, options.rounds, options.load)) + "\n")


if __name__ == "__main__":
    exit_on_sigterm()
    main()
