"""Runs the race: first synchronous clusters, then asynchronous ones. All competitors of a kind are
up at once, and one at a time has clients."""

import ctypes
import os
import shutil
import subprocess
from collections.abc import Generator, Sequence
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from pathlib import Path

from bench.race.auto_failover import AutoFailover
from bench.race.competitor import Competitor
from bench.race.costs import measure_cost, measure_unmanaged
from bench.race.packages import POSTGRES, Packages
from bench.race.patroni import PatroniAtItsFastest, PatroniByDefault
from bench.race.pgregent import Pgregent
from bench.race.repmgr import Repmgr
from bench.race.results import Failure, Results
from bench.race.rounds import FAULTS, run_round
from bench.tables import describe_machine, print_progress
from tests.cluster.plain import PlainCluster, make_directory

COMPETITORS: tuple[type[Competitor], ...] = (
    Pgregent,
    Repmgr,
    AutoFailover,
    PatroniAtItsFastest,
    PatroniByDefault,
)
_CLONE_NEWNET = 0x40000000


def isolate_network() -> None:
    """Move this process and its children into a private network. The race's servers trust every
    client, and pg_autoctl may ask a server on the internet for this machine's address."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(_CLONE_NEWNET):
        raise RuntimeError("could not create a network namespace: run the race as root")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True, timeout=10)


def fetch(packages: Packages, competitors: Sequence[type[Competitor]]) -> dict[str, str]:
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


class Race:
    """Saves the results after each competitor's round, so that an aborted race keeps them."""

    def __init__(self, packages: Packages, results: Results, file: Path) -> None:
        self._packages = packages
        self._results = results
        self._file = file

    def play(self, kinds: Sequence[type[Competitor]], synchronous: bool, rounds: int) -> None:
        """Race clusters of one kind of replication."""
        with ExitStack() as stack:
            alone = stack.enter_context(PlainCluster(self._packages.bin_dir))
            running: list[Competitor] = []
            for kind in kinds:
                print_progress(f"{kind.title} starts")
                with self._record_failure(kind.title, synchronous):
                    running.append(stack.enter_context(kind(self._packages, synchronous)))
            for number in range(1, rounds + 1):
                self._results.costs.append(measure_unmanaged(alone, synchronous))
                for competitor in list(running):
                    print_progress(f"round {number} of {rounds}: {competitor.title}")
                    running.remove(competitor)
                    with self._record_failure(competitor.title, synchronous):
                        self._round(competitor)
                        running.append(competitor)
                    self._results.save(self._file)

    def _round(self, competitor: Competitor) -> None:
        try:
            self._results.costs.append(measure_cost(competitor))
            for fault in FAULTS:
                self._results.rounds.append(run_round(competitor, fault))
                print_progress(f"  {fault.name}: {self._results.rounds[-1].outage_s:.2f} s")
        except BaseException:
            print_progress(competitor.tail())
            competitor.close()
            raise

    @contextmanager
    def _record_failure(self, title: str, synchronous: bool) -> Generator[None]:
        """Continue without a competitor that fails, and record the reason."""
        try:
            yield
        except (AssertionError, OSError, RuntimeError, subprocess.SubprocessError) as error:
            print_progress(f"{title} dropped out: {error}")
            self._results.failures.append(Failure(title, synchronous, str(error)))


def run(rounds: int, file: Path, kinds: Sequence[type[Competitor]] = COMPETITORS) -> Results:
    """Run the whole race, and keep its results in `file`. Raises RuntimeError."""
    folder = make_directory("pgregent-packages-")
    try:
        packages = Packages(folder)
        missing = fetch(packages, kinds)
        isolate_network()
        settings = {kind.title: list(kind.settings) for kind in kinds}
        date = datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")
        results = Results(date, describe_machine(packages.bin_dir), os.getloadavg()[0], settings)
        race = Race(packages, results, file)
        for synchronous in (True, False):
            results.failures += [Failure(t, synchronous, why) for t, why in missing.items()]
            available = [kind for kind in kinds if kind.title not in missing]
            race.play(available, synchronous, rounds)
        results.save(file)
        return results
    finally:
        shutil.rmtree(folder)
