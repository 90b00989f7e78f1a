"""Starts one cluster, and prints a line of JSON for each fault. Stops at a cell that fails.
Before each fault, it prints an empty line and waits for one on its standard input.

bench.harm.run starts this in new namespaces, with the arguments
COMPETITOR MODE MEMBERS BIN_DIR LOGS FAULT...
"""

import json
import os
import signal
import sys
import time
import traceback
from contextlib import suppress
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path

from bench.damping import NO_DAMPING
from bench.harm.clients import CREATE, KEYS, Clients
from bench.harm.cluster import TIMERS, Cluster, query, wait
from bench.harm.faults import BY_NAME, FLAPPING, Fault, Scene
from bench.harm.results import PGREGENT, Cell, Entrant, Harm
from tests.rigs.chaos.net import Host

WATCH_S = max(TIMERS["loop_wait"], TIMERS["retry_timeout"]) + 2
"""A fault's last effects can come this long after its end, with Patroni's next loop."""
_STEADY_S = 3.0
_RECOVERY_S = 150.0
_HANG_S = 900


def make_cell(entrant: Entrant, fault: str, harm: Harm | None, failure: str = "") -> Cell:
    """Return a cell that ends now."""
    date = datetime.now(UTC).strftime("%Y-%m-%d")
    return Cell(entrant, fault, date, round(os.getloadavg()[0], 1), harm, failure)


def _log(text: str) -> None:
    print(datetime.now().isoformat(" ", "milliseconds"), text, file=sys.stderr, flush=True)


class Worker:
    """A running cluster with its clients."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        cluster.start()
        query(wait("there is a primary", cluster.primary, _RECOVERY_S), CREATE)
        self._clients = Clients(cluster.members)
        self._damps = cluster.entrant.competitor == PGREGENT
        time.sleep(WATCH_S - _STEADY_S)
        self._primary = self._wait_steady()

    def measure(self, fault: Fault) -> Cell:
        """Inject a fault, and wait until the cluster has recovered."""
        cluster, history = self._cluster, self._clients.history
        if self._damps and fault is not FLAPPING:
            self._stop_damping()
        scene = self._prepare(fault)
        print(flush=True)
        input()
        if history.latest_primary() != scene.primary.name:
            raise RuntimeError("the primary changed between two faults")
        _log(f"{fault.name} begins: primary {scene.primary.name}, standby {scene.standby.name}")
        since, failure = time.monotonic(), ""
        fault.inject(scene, fault.seconds)
        _log(f"{fault.name} has ended")
        time.sleep(WATCH_S - _STEADY_S)
        try:
            self._primary = self._wait_steady()
        except AssertionError as error:
            failure = str(error)
        until = time.monotonic()
        primary = cluster.primary() if failure else self._primary
        harm = primary and history.harm(since, until, set(query(primary, KEYS)))
        _log(f"{fault.name}: {harm} {failure}")
        return make_cell(cluster.entrant, fault.name, harm, failure)

    def _stop_damping(self) -> None:
        """Keep the failovers of one cell from delaying those of the next."""
        self._cluster.configure(**NO_DAMPING)
        self._damps = False

    def _prepare(self, fault: Fault) -> Scene:
        cluster = self._cluster
        if cluster.entrant.has_sites:
            self._return_to_first_site()
        primary = self._primary
        standby = next(host for host in cluster.members if host not in cluster.site_of(primary))
        third = next(host for host in reversed(cluster.hosts) if host not in (primary, standby))
        cluster.etcd.move_leader(standby if fault.standby_leads_etcd else third)
        return Scene(cluster, self._clients.history, primary, standby)

    def _return_to_first_site(self) -> None:
        """Every fault finds the primary in the site that has two members."""
        cluster, first = self._cluster, self._cluster.members[0]

        def is_there() -> bool:
            if self._primary not in cluster.site_of(first):
                with suppress(OSError):
                    cluster.switch_over(self._primary, first)
                self._primary = self._wait_steady()
            return self._primary in cluster.site_of(first)

        wait("the primary is in the first site", is_there, _RECOVERY_S)

    def _wait_steady(self) -> Host:
        """Return the primary once the cluster has been healthy for some seconds."""
        last: Host | None = None
        since = time.monotonic()

        def steady() -> Host | None:
            nonlocal last, since
            before, last = last, None  # A check that raises counts as failed.
            last = self._cluster.healthy_primary() if self._clients.are_served() else None
            if last is not before:
                since = time.monotonic()
            return last if time.monotonic() - since >= _STEADY_S else None

        return wait("the cluster recovers", steady, _RECOVERY_S)


def _give_up(_number: int, _frame: object) -> None:
    raise RuntimeError(f"the cell took more than {_HANG_S} s")


def main() -> None:
    competitor, mode, members, bin_dir, logs, *faults = sys.argv[1:]
    entrant = Entrant(competitor, mode, int(members))
    signal.signal(signal.SIGALRM, _give_up)
    cluster, worker = Cluster(entrant, Path(bin_dir), Path(logs)), None
    for name in faults:
        signal.alarm(_HANG_S)
        try:
            worker = worker or Worker(cluster)
            cell = worker.measure(BY_NAME[name])
        except Exception as error:
            traceback.print_exc()
            why = " ".join(str(error).split())
            cell = make_cell(entrant, name, None, why if worker else f"start: {why}")
        cluster.save_server_logs()
        print(json.dumps(asdict(cell)), flush=True)
        if cell.failure:
            break
    sys.stdin.read()  # The cluster stays up while the other tool's is measured.
    os._exit(0)  # The clients' threads may be waiting in libpq.


if __name__ == "__main__":
    main()
