"""Injects random real faults into clusters that run in network namespaces.

python -m tests.rigs.chaos --rounds 20 [--seed S] [--nemesis NAME[,NAME]] [--nodes 3|5]
    [--dcs zookeeper|etcd|consul|kubernetes] [--sites aabbc]
python -m tests.rigs.chaos --soak 120
"""

import argparse
import asyncio
import random
import signal
import sys
import tempfile
import time
from pathlib import Path

from tests.rigs import checkout
from tests.rigs.chaos import tally
from tests.rigs.chaos.clients import NONE
from tests.rigs.chaos.dcs import DCS
from tests.rigs.chaos.leftovers import remove_leftovers, what_is_missing
from tests.rigs.chaos.run import NEMESES, PAIRS, SITE_NEMESES, Run, say
from tests.rigs.chaos.soak import SOAK_NEMESES, Soak
from tests.rigs.cluster import servers
from tests.rigs.cluster.workloads import WORKLOADS

LAYOUTS = ("abc", "aab", "aabb", "aabbc")
SKIPPED = 77
"""The exit code if this machine lacks something that a run needs."""


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--seed", type=int, default=None, help="default: a new one")
    parser.add_argument("--nemesis", default="", help="only these, by their names")
    parser.add_argument("--nodes", type=int, choices=(3, 5), help="default: either")
    parser.add_argument("--dcs", choices=DCS, help="default: zookeeper or etcd")
    parser.add_argument("--sites", choices=LAYOUTS, default="", help="each member's site")
    parser.add_argument("--alone", action="store_true", help="never two nemeses at once")
    parser.add_argument("--workload", choices=(*WORKLOADS, NONE), help="none: inserts only")
    parser.add_argument("--asynchronous", action="store_true", help="inserts only")
    parser.add_argument("--limit", type=float, default=float("inf"), help="seconds")
    parser.add_argument("--soak", type=float, metavar="MINUTES", help="look for leaks")
    parser.add_argument("--bin-dir", type=Path, help="PostgreSQL's programs")
    found = parser.parse_args()
    found.only = [name for name in found.nemesis.split(",") if name]
    known = NEMESES | SITE_NEMESES if found.sites else NEMESES
    if unknown := set(found.only) - known.keys():
        parser.error(f"unknown: {', '.join(sorted(unknown))}; known are {', '.join(known)}")
    if found.sites and (found.asynchronous or found.dcs == "kubernetes"):
        parser.error("--sites needs synchronous replication, and a DCS of three servers")
    if found.rounds < 1:
        parser.error("--rounds must be at least 1")
    if found.soak is not None:
        if found.sites or found.asynchronous or found.dcs or found.nodes:
            parser.error("--soak always has three synchronous members on etcd")
        found.rounds, found.limit = 0, found.soak * 60
        found.only = found.only or SOAK_NEMESES
    return found


async def _interruptible(run: Run, bin_dir: Path) -> None:
    task = asyncio.create_task(run.play(bin_dir))
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        loop.add_signal_handler(number, task.cancel)
    await task


def main() -> int:
    found = options()
    if missing := what_is_missing():
        say(f"skipped: {missing}")
        return SKIPPED
    remove_leftovers()
    seed = random.SystemRandom().randrange(1 << 32) if found.seed is None else found.seed
    say(f"seed {seed}")
    code = checkout.describe()
    evidence = Path(tempfile.gettempdir()) / f"pgregent-chaos-{seed}-{int(time.time())}"
    run = (Run if found.soak is None else Soak)(
        seed=seed,
        rounds=found.rounds,
        limit_s=found.limit,
        nodes=found.nodes,
        dcs=found.dcs,
        only=found.only,
        pairs=0.0 if found.alone else PAIRS,
        workload=NONE if found.asynchronous else found.workload,
        synchronous=not found.asynchronous,
        evidence=evidence,
        layout=found.sites,
    )
    try:
        asyncio.run(_interruptible(run, found.bin_dir or servers.preferred()))
    except asyncio.CancelledError:
        say("interrupted")
        return 130
    say(f"seed {seed} on {code}: {tally.summary(run.played)}")
    return 0 if run.passed() else 1


if __name__ == "__main__":
    sys.exit(main())
