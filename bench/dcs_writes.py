"""Compare pgregent's and Patroni's writes to etcd: three members, idle and with a commit a second.

python -m bench.dcs_writes --seconds 180
"""

import argparse
import time
from contextlib import ExitStack
from pathlib import Path

from bench.race.packages import Packages
from bench.race.patroni import OnEtcd, PatroniByDefault
from bench.race.pgregent import Pgregent
from bench.signals import exit_on_sigterm
from bench.tables import markdown, print_progress

WARM_UP_S = 60.0
"""PostgreSQL writes WAL up to 15 s after a commit, and both tools store the position later."""
QUOTA = 2 << 30


def _revision_and_size(cluster: OnEtcd) -> tuple[int, int]:
    """Return etcd's revision, and the bytes of its database that are in use."""
    status = cluster.etcd.ask("maintenance/status", {})
    return int(status["header"]["revision"]), int(status["dbSizeInUse"])


def _measure(clusters: list[OnEtcd], seconds: int, *, busy: bool) -> list[list[str]]:
    primaries = [cluster.wait_healthy() for cluster in clusters]
    before = [_revision_and_size(cluster) for cluster in clusters]
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for cluster, primary in zip(clusters, primaries, strict=True):
            if busy:
                cluster.run_query(primary, "SELECT pg_logical_emit_message(true, 'bench', '')")
        time.sleep(1.0)
    rows: list[list[str]] = []
    for cluster, old in zip(clusters, before, strict=True):
        writes, size = (
            (a - b) * 60 / seconds for a, b in zip(_revision_and_size(cluster), old, strict=True)
        )
        days = f"{QUOTA / size / 1440:,.0f}" if size > 0 else "never"
        state = "busy" if busy else "idle"
        rows.append([f"{cluster.title}, {state}", f"{writes:.0f}", f"{max(0, size):,.0f}", days])
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.dcs_writes", description=__doc__)
    parser.add_argument("--seconds", type=int, default=180, help="length of each measurement")
    parser.add_argument("--synchronous", action="store_true")
    options = parser.parse_args()
    installed = Packages(Path("/"))
    with ExitStack() as stack:
        kinds = (Pgregent, PatroniByDefault)
        clusters = [stack.enter_context(kind(installed, options.synchronous)) for kind in kinds]
        for cluster in clusters:
            # For minutes, autovacuum writes WAL for a new cluster's catalogs.
            for statement in ("ALTER SYSTEM SET autovacuum = off", "SELECT pg_reload_conf()"):
                cluster.run_query(cluster.wait_healthy(), statement)
        print_progress(
            f"both clusters are up; measuring for {WARM_UP_S + 2 * options.seconds:.0f} s"
        )
        time.sleep(WARM_UP_S)
        rows = [
            row for busy in (False, True) for row in _measure(clusters, options.seconds, busy=busy)
        ]
    print(markdown(["cluster", "writes/min", "bytes/min", "days to fill 2 GB"], rows))


if __name__ == "__main__":
    exit_on_sigterm()
    main()
