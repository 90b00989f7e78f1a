"""Measure write downtime through the Helm chart's Service, on a Kubernetes with one node, as root.

python -m bench.kubernetes --rounds 10     kill and freeze the primary's pod, ten times each
python -m bench.kubernetes --random 20     twenty faults of all kinds, in random order

After each fault, the table is compared with the commits that the clients saw.
"""

import argparse
import random
import time
from collections import defaultdict
from collections.abc import Sequence

from bench.damping import STOP_DAMPING
from bench.tables import Figures, describe_machine, markdown, print_progress
from pgregent.drill.downtime import measure_downtime
from pgregent.drill.writers import ENTRY, Pace
from tests.cluster import servers
from tests.kubernetes import faults
from tests.kubernetes.cluster import NODE_NEEDS, running
from tests.kubernetes.release import Release
from tests.suites.needs import why_unmet


def measure(release: Release, plan: Sequence[faults.Fault]) -> dict[str, list[float]]:
    """Return each round's longest gap in ms, by fault. Raises AssertionError if a row was lost."""
    found: dict[str, list[float]] = defaultdict(list)
    for number, fault in enumerate(plan, 1):
        with release.checked_writes(Pace()) as writers:
            began = time.monotonic()
            fault(release, writers)
        gap = measure_downtime(writers.history, ENTRY, began, time.monotonic()).gap * 1000
        found[fault.__name__].append(gap)
        print_progress(f"round {number}, {fault.__name__}: {gap:.0f} ms")
    return found


def run(plan: Sequence[faults.Fault]) -> dict[str, list[float]]:
    """Install the chart with its default timeouts, and measure."""
    with running(node=True) as cluster:
        try:
            cluster.create_namespace("db")
            cluster.create_volumes(3)
            release = Release(cluster, "db", "pg")
            release.install()
            release.healthy()
            release.pgregent(*STOP_DAMPING)
            return measure(release, plan)
        except Exception:
            print_progress(cluster.logs())
            raise


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m bench.kubernetes",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--rounds", type=int, default=10, help="rounds per fault")
    kind.add_argument("--random", type=int, metavar="ROUNDS", help="rounds of all faults")
    options = parser.parse_args()
    if why := next(filter(None, map(why_unmet, NODE_NEEDS)), ""):
        raise SystemExit(f"{parser.prog}: {why}")
    plan = [faults.kill, faults.freeze] * options.rounds
    if options.random is not None:
        plan = list(faults.ALL * options.random)[: options.random]
        random.shuffle(plan)
    print(describe_machine(servers.bin_dir_of(servers.DEBIAN)))
    header = ("fault", "rounds", "median ms", "95th ms", "worst ms", "lost")
    rows = [[name, *Figures(gaps).cells(), "0"] for name, gaps in sorted(run(plan).items())]
    print(markdown(header, rows))


if __name__ == "__main__":
    main()
