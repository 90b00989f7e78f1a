"""Run the benchmarks of docs/benchmarks.md, and print their tables as Markdown.

python -m bench --rounds 10
"""

import argparse
import sys
from pathlib import Path

from bench import failover, idle, soak, throughput, two_members
from bench.tables import describe_machine
from tests.cluster import servers

PARTS = ("failover", "two_members", "throughput", "idle", "soak")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument("--rounds", type=int, default=10, help="rounds per fault")
    parser.add_argument("--parts", default=",".join(PARTS), help="any of %(default)s")
    parser.add_argument("--soak-minutes", type=float, default=10)
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    wanted = options.parts.split(",")
    unknown = set(wanted) - set(PARTS)
    if unknown:
        parser.error(f"unknown parts {', '.join(sorted(unknown))}: choose from {', '.join(PARTS)}")
    command = " ".join(["python -m bench", *sys.argv[1:]])
    emit(f"# Benchmarks\n\nMade by `{command}` on: {describe_machine(options.bin_dir)}.\n")
    bin_dir, rounds = options.bin_dir, options.rounds
    if "failover" in wanted:
        faults = {fault.name for fault in failover.FAULTS}
        emit("## Write downtime\n")
        emit(failover.report(failover.run(bin_dir, rounds, faults)))
    if "two_members" in wanted:
        emit("## Two members on ZooKeeper\n")
        faults = {fault.name for fault in two_members.FAULTS}
        emit(two_members.report(two_members.run(bin_dir, rounds, faults)))
    if "throughput" in wanted:
        emit("## Throughput\n")
        emit(throughput.report(throughput.run(bin_dir, 10, 10, 256, 3)))
    if "idle" in wanted:
        emit("## Resource use\n")
        emit(idle.report(idle.run(bin_dir, 20.0)))
    if "soak" in wanted:
        emit("## Under load\n")
        clients = 32
        emit(soak.report(soak.run(bin_dir, options.soak_minutes, clients)))


def emit(text: str) -> None:
    """Print and flush, so that results survive the failure of a later part."""
    print(text, flush=True)


if __name__ == "__main__":
    main()
