"""Compare this version's write downtime with early 0.1.0 builds', when PostgreSQL is killed.

python -m bench.releases --rounds 10
"""

import argparse
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from bench.failover import FAULTS, measure
from bench.tables import Figures, markdown, print_progress, show_logs_on_failure
from tests.cluster import servers
from tests.cluster.cluster import Cluster
from tests.cluster.command import COMMAND
from tests.cluster.trial import Trials
from tests.releases import FIRST, source_of

KILLED = next(fault for fault in FAULTS if fault.name == "a")
HEADER = (
    "write downtime, PostgreSQL of the primary killed",
    "rounds",
    "median ms",
    "95th ms",
    "worst ms",
)


def run(bin_dir: Path, rounds: int) -> dict[str, list[float]]:
    """Return each release's downtimes in milliseconds. The releases take turns."""
    outages: dict[str, list[float]] = {FIRST: [], "current": []}
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        first = ("env", f"PYTHONPATH={source_of(FIRST, place)}", *COMMAND)
        trials: dict[str, Trials[Cluster]] = {}
        for release, command in ((FIRST, first), ("current", COMMAND)):
            cluster = stack.enter_context(Cluster(bin_dir, command=command))
            stack.enter_context(show_logs_on_failure(cluster))
            trials[release] = Trials(cluster, strict=False)
        for number in range(1, rounds + 1):
            for release, release_trials in trials.items():
                outages[release].append(measure(release_trials, KILLED).outage_ms)
                print_progress(f"{number}/{rounds} {release}: {outages[release][-1]:.0f} ms")
    return outages


def report(outages: dict[str, list[float]]) -> str:
    """Return the Markdown table."""
    return markdown(HEADER, [[name, *Figures(found).cells()] for name, found in outages.items()])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    sys.stdout.write(report(run(options.bin_dir, options.rounds)))


if __name__ == "__main__":
    main()
