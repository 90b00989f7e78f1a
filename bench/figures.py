"""Run every benchmark that docs/benchmarks.md shows, one after the other: `make figures`.

It needs root, the packages of `make test-all`, and an otherwise idle machine for over an hour. Each
benchmark's command and output are stored in docs/proof/NAME.txt.
"""

import argparse
import subprocess
import sys
import time

from bench.tables import print_progress
from tests.rigs.page import PAGE

PROOF = PAGE.parent / "proof"
COMMANDS = {
    "race": "bench.race --production --competitors floor,pgregent,patroni-fastest=2,patroni=2",
    "commit-rate": "bench.race --competitors pgregent=1,patroni=1 --modes synchronous"
    " --workloads empty --faults switchover --slices 80 --json docs/proof/commit-rate.json",
    "harm": "bench.harm --members 3 --modes synchronous,asynchronous"
    " --faults everything-60,primary-0.5,primary-9,primary-15,lossy",
    "warmup": "bench --parts warmup --rounds 2",
    "asynchronous": "bench --parts targets --rounds 3 --workloads empty"
    " --cases async-postgres,async-frozen,async-switchover --json docs/proof/asynchronous.json",
    "distant": "bench --parts targets --rounds 3 --workloads delay-80"
    " --cases sync-postgres,sync-frozen,switchover --json docs/proof/distant.json",
    "drivers": "bench.drivers",
    "pooler": "bench.pooler --rounds 5 --only switchover restart",
    "pooler-reset": "bench.pooler --rounds 7 --reset",
    "upgrade": "bench.upgrade --gigabytes 1",
    "conversion": "bench.conversion --rounds 3",
    "site-switch": "bench.site_switch --rounds 3",
    "subscription": "bench.subscription",
    "archiving": "bench.archiving --segments 32",
    "forwarding": "bench.forwarding --rounds 2 --seconds 5",
    "idle": "bench.idle --seconds 20 --cases etcd-sync etcd-sync-busy etcd-sync-entry-points"
    " patroni patroni-busy",
    "dcs-writes": "bench.dcs_writes --seconds 30",
    "large": "bench.large --gigabytes 2 --only size --full-size --rounds 2 --without switchover"
    " --without failover --json docs/proof/large.json",
    "sizes": "bench.sizes",
}
"""The arguments of `python -m`."""


def _run(name: str) -> bool:
    """Return whether the benchmark has succeeded. Only then is its output stored."""
    print_progress(f"{time.strftime('%H:%M:%S')} python -m {COMMANDS[name]}")
    argv = [sys.executable, "-m", *COMMANDS[name].split()]
    done = subprocess.run(argv, cwd=PAGE.parents[1], stdout=subprocess.PIPE, text=True, check=False)
    print(done.stdout, flush=True)
    if done.returncode == 0:
        (PROOF / f"{name}.txt").write_text(f"$ python -m {COMMANDS[name]}\n{done.stdout}")
    return done.returncode == 0


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.figures", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"only {', '.join(COMMANDS)}")
    names = parser.parse_args().names or list(COMMANDS)
    if unknown := [name for name in names if name not in COMMANDS]:
        parser.error(f"unknown benchmark {unknown[0]}: choose from {', '.join(COMMANDS)}")
    if failed := [name for name in names if not _run(name)]:
        sys.exit(f"failed: {', '.join(failed)}; repeat them with `make figures ONLY=NAME`")


if __name__ == "__main__":
    main()
