"""Runs a race, with one cluster at a time."""

import ctypes
import os
import shutil
import subprocess
import tempfile
from collections.abc import Generator, Iterable, Sequence
from contextlib import closing, contextmanager, nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from itertools import product
from pathlib import Path

from bench.hosts.network import Network
from bench.measurement import delayed
from bench.race.competitor import Competitor
from bench.race.costs import measure_cost
from bench.race.floor import Floor
from bench.race.packages import POSTGRES, Packages
from bench.race.plan import COMPETITORS, Entrant, Plan
from bench.race.production import ADDRESSES
from bench.race.results import Failure, Results
from bench.race.rounds import Fault, run_round
from bench.race.slowest import SlowestRounds
from bench.race.table import mode_name
from bench.tables import describe_machine, print_progress
from bench.workloads import EMPTY, Workload
from tests.rigs.chaos.net import Host
from tests.rigs.cluster.plain import make_directory

_CLONE_NEWNET = 0x40000000


def isolate_network() -> None:
    """Move this process and its children into a private network. The race's servers trust every
    client, and pg_autoctl may ask a server on the internet for this machine's address."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(_CLONE_NEWNET):
        raise RuntimeError("could not create a network namespace: run the race as root")
    commands = ["link set lo up", *(f"address add {address} dev lo" for address in ADDRESSES)]
    subprocess.run(
        ["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True, timeout=10
    )


def fetch(packages: Packages, competitors: Iterable[type[Competitor]]) -> dict[str, str]:
    """Download the packages; return the error of each competitor whose download failed."""
    packages.add(*POSTGRES)
    missing: dict[str, str] = {}
    for kind in competitors:
        try:
            if kind.packages:
                packages.add(*kind.packages)
        except RuntimeError as error:
            missing[kind.title] = str(error)
    return missing


class Lane:
    """An entrant's cluster. Saves the results after each step.

    After a round that fails, the entrant gets a new cluster, and that fault no more.
    """

    def __init__(self, race: Race, entrant: Entrant, hosts: Sequence[Host]) -> None:
        self._race, self._entrant, self._hosts = race, entrant, hosts
        self._database = entrant.workloads[0]
        self._cluster: Competitor | None = None
        self._failed: set[tuple[Workload, Fault]] = set()
        self._is_out = False

    def close(self) -> None:
        """Stop the cluster for good."""
        self._is_out = True
        if self._cluster:
            self._cluster.close()

    def start(self) -> Competitor | None:
        """Return the running cluster, after starting one if needed; None if that fails."""
        if not self._is_out and (self._cluster is None or self._cluster.is_closed):
            entrant, database = self._entrant, self._database
            cluster = entrant.kind(
                self._race.packages, entrant.synchronous, database.parameters, self._hosts
            )
            self._cluster = cluster
            print_progress(f"{_label(cluster, database)} starts")
            with self._step(cluster, database, "start"):
                cluster.start()
                cluster.wait_ready()
                cluster.fill(database)
            if cluster.is_closed:
                self.close()
        return None if self._is_out else self._cluster

    def measure_cost(self) -> None:
        """Measure the tool's overhead."""
        if self._entrant.kind is not Floor and (cluster := self.start()):
            with self._step(cluster, self._database, "pgbench"):
                self._race.results.costs.append(measure_cost(cluster, self._entrant.slices))

    def inject(self, workload: Workload, faults: Sequence[Fault], phase: float) -> None:
        """Run a round of each fault, at this `phase` of the tool's loop."""
        for fault in faults:
            if self._hosts and fault.option in self._entrant.kind.faults_on_one_host:
                continue
            if (workload, fault) in self._failed or not (cluster := self.start()):
                continue
            with self._step(cluster, workload, fault.name):
                found = run_round(cluster, workload, fault, phase)
                self._race.results.rounds.append(found)
                print_progress(
                    f"{_label(cluster, workload)}, {fault.name}: {found.outage_s:.2f} s, redundant "
                    f"{found.whole_s:.1f} s later{', by a clone' if found.cloned else ''}"
                )
                name = f"{cluster.name}-{mode_name(cluster.synchronous)}"
                self._race.slowest.offer(name, found, cluster.base)
            if cluster.is_closed:
                self._failed.add((workload, fault))

    @contextmanager
    def _step(self, cluster: Competitor, workload: Workload, name: str) -> Generator[None]:
        """If the step fails, record the reason and close the cluster."""
        try:
            yield
        except Exception as error:
            why = f"{name}: {' '.join(str(error).split())}"
            print_progress(f"{cluster.tail()}\n{_label(cluster, workload)} failed: {why}")
            failure = Failure(cluster.title, cluster.synchronous, workload.name, why)
            self._race.results.failures.append(failure)
            cluster.close()
        self._race.save()


class Race:
    """Measures entrants, and keeps their results in a file."""

    def __init__(self, packages: Packages, results: Results, file: Path, logs: Path) -> None:
        self.packages = packages
        self.slowest = SlowestRounds(logs)
        self.results = results
        self._file = file

    def save(self) -> None:
        """Write the results."""
        self.results.save(self._file)

    def measure(self, entrant: Entrant, faults: Sequence[Fault]) -> None:
        """Start the entrant's cluster, run all its rounds, and remove it."""
        first = entrant.workloads[0]
        with (
            Network(first.round_trip_ms) if first.round_trip_ms else nullcontext() as network,
            closing(Lane(self, entrant, network.hosts if network else ())) as lane,
        ):
            lane.start()
            if first.name == EMPTY:
                lane.measure_cost()
            for number, workload in product(range(entrant.rounds), entrant.workloads):
                with delayed(network, workload):
                    lane.inject(workload, faults, (number + 0.5) / entrant.rounds)


def _label(cluster: Competitor, workload: Workload) -> str:
    return f"{cluster.title}, {mode_name(cluster.synchronous)}, {workload.name}"


def run(plan: Plan, file: Path) -> None:
    """Run the race, and replace `file` with its results. Raises RuntimeError."""
    folder = make_directory("pgregent-packages-")
    try:
        load = os.getloadavg()[0]
        packages = Packages(folder)
        missing = fetch(packages, plan.rounds)
        isolate_network()
        date = datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")
        settings = {kind.title: list(kind.settings) for kind in COMPETITORS if kind in plan.rounds}
        results = Results(date, describe_machine(packages.bin_dir), load, settings)
        results.failures += [
            Failure(title, mode, plan.workloads[0].name, why)
            for title, why in missing.items()
            for mode in plan.modes
        ]
        available = {kind: n for kind, n in plan.rounds.items() if kind.title not in missing}
        logs = Path(tempfile.mkdtemp(prefix="pgregent-slowest-rounds-"))
        print_progress(f"the logs of each competitor's slowest round are kept in {logs}")
        race = Race(packages, results, file, logs)
        for entrant in replace(plan, rounds=available).entrants():
            race.measure(entrant, plan.faults)
        results.save(file)
    finally:
        shutil.rmtree(folder)
