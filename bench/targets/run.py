"""Runs the rounds. pgregent and the floor take turns, and only one of them has clients."""

import shutil
import subprocess
import tempfile
import time
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import groupby
from pathlib import Path

import psycopg

from bench.floor import Floor, Script
from bench.hosts.network import Network
from bench.measurement import Measurement
from bench.tables import print_progress
from bench.targets.cases import Case
from bench.targets.failovers import Failovers
from bench.targets.results import Failure, Results, Round
from bench.workloads import DELAYS, Workload

_ERRORS = (
    AssertionError,
    OSError,
    RuntimeError,
    ValueError,
    psycopg.Error,
    subprocess.SubprocessError,
)
_MAX_FAILURES = 5
"""After so many failed rounds, the workloads that share a pair of clusters are given up."""
_MOST_LONG_ROUNDS = 3
"""Of a case whose downtime is mostly a timer of 20 s."""

Step = tuple[Workload, Case | Script]


def schedule(results: Results, rounds: Mapping[str, int], cases: Sequence[Case]) -> list[Step]:
    """Return what `results` still lacks of each workload's rounds. In every round, a floor comes
    just before its cases. The cases of one configuration stay together. The delays take turns."""
    steps: list[Step] = []
    for _, group in groupby(rounds, lambda name: name in DELAYS or name):
        names = list(group)
        wanted = [case for case in cases if case.runs_under(names[0])]
        for _, of_mode in groupby(wanted, lambda case: (case.synchronous, case.fastest)):
            turn: list[Case | Script] = []
            for script, of_floor in groupby(of_mode, lambda case: case.floor):
                turn += [script, *of_floor]
            steps += [
                (Workload(name, results.scale), subject)
                for number in range(max(rounds.values()))
                for name in names
                for subject in turn
                if len(results.of(name, _name(subject))) <= number < rounds[name]
                and (number < _MOST_LONG_ROUNDS or not _waits_long(subject))
            ]
    return steps


def _waits_long(subject: Case | Script) -> bool:
    return isinstance(subject, Case) and subject.waits_long


def _name(subject: Case | Script) -> str:
    return subject.name if isinstance(subject, Case) else subject.value


@contextmanager
def _clusters(
    bin_dir: Path, data: Workload, logs: Path | None
) -> Generator[tuple[Failovers, Floor]]:
    print_progress(f"starting two clusters for the workload {data.name}")
    with ExitStack() as stack:
        network = stack.enter_context(Network()) if data.round_trip_ms else None
        failovers, floor = Failovers(bin_dir, data, network), Floor(bin_dir, 3, data, network)
        with ThreadPoolExecutor() as pool:
            list(pool.map(stack.enter_context, (failovers, floor)))
        if logs:
            stack.callback(lambda: _keep([*failovers.logs(), *floor.logs()], logs, data))
        yield failovers, floor


def _keep(files: Sequence[Path], logs: Path, data: Workload) -> None:
    """Copy a pair of clusters' logs into a new folder. A member's are in nodes/NAME/FOLDER."""
    folder = Path(tempfile.mkdtemp(prefix=time.strftime(f"%H%M%S-{data.name}-"), dir=logs))
    for file in files:
        member = f"{file.parts[-3]}-" if file.parts[-4:-3] == ("nodes",) else ""
        shutil.copy(file, folder / f"{member}{file.name}")
    print_progress(f"the logs are in {folder}")


class Run:
    """Saves the results after each round. A round that fails is recorded, and the next one gets new
    clusters."""

    def __init__(
        self, bin_dir: Path, results: Results, file: Path, logs: Path | None = None
    ) -> None:
        self._bin_dir, self._results, self._file, self._logs = bin_dir, results, file, logs
        self._began = time.monotonic()
        self._done = self._total = 0

    def play(self, steps: Sequence[Step]) -> None:
        self._total = len(steps)
        for _, on_same_clusters in groupby(steps, lambda step: step[0].clusters):
            left = list(on_same_clusters)
            for _ in range(_MAX_FAILURES):
                if left:
                    self._play_until_failure(left)

    def _play_until_failure(self, left: list[Step]) -> None:
        step = left[0]
        try:
            with _clusters(self._bin_dir, step[0], self._logs) as (failovers, floor):
                while left:
                    step = left.pop(0)
                    self._done += 1
                    self._record(step, self._measure(failovers, floor, step))
                    if left and isinstance(step[1], Case):
                        floor.restore()
        except _ERRORS as error:
            why = str(error).partition("\n")[0]
            self._results.failures.append(Failure(step[0].name, _name(step[1]), why))
            self._show(step, f"failed: {error}")
            self._results.save(self._file)

    def _measure(self, failovers: Failovers, floor: Floor, step: Step) -> Measurement:
        """Nothing else may run during a measurement. To save time, the floor's killed primary stays
        down until it can rejoin at the same time as pgregent's."""
        workload, subject = step
        if isinstance(subject, Case):
            number = len(self._results.of(workload.name, subject.name))
            return failovers.measure(subject, workload, number)
        failovers.restore()
        return floor.measure(subject, workload)

    def _record(self, step: Step, measured: Measurement) -> None:
        self._results.rounds.append(Round(step[0].name, _name(step[1]), measured))
        self._results.save(self._file)
        times = f"{measured.downtime_ms:.0f} ms (all pauses {measured.pauses_ms:.0f} ms)"
        leader = measured.etcd_leader and f", etcd's leader with the {measured.etcd_leader}"
        self._show(step, f"{times} at {measured.fault_at}{leader}")

    def _show(self, step: Step, outcome: str) -> None:
        workload, subject = step
        what = subject.title if isinstance(subject, Case) else f"floor, {subject}"
        place = f"{self._done}/{self._total} after {time.monotonic() - self._began:.0f} s"
        print_progress(f"{place}: {workload.name}, {what}: {outcome}")
