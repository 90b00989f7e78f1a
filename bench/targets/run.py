"""Runs the rounds. pgregent and the floor take turns, and only one of them has clients."""

import math
import shutil
import subprocess
import tempfile
import time
from collections.abc import Generator, Sequence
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
from bench.targets.plan import Step
from bench.targets.results import Failure, Results, Round
from bench.workloads import Workload

_ERRORS = (
    AssertionError,
    LookupError,
    OSError,
    RuntimeError,
    ValueError,
    psycopg.Error,
    subprocess.SubprocessError,
)
_MAX_FAILURES = 3
"""After so many failed rounds, the workloads that share a pair of clusters are given up."""


def _name(subject: Case | Script) -> str:
    return subject.name if isinstance(subject, Case) else subject.value


@contextmanager
def _clusters(
    bin_dir: Path, data: Workload, logs: Path | None
) -> Generator[tuple[Failovers, Floor]]:
    print_progress(f"starting two clusters for the workload {data.name}")
    with ExitStack() as stack:
        network = stack.enter_context(Network(data.round_trip_ms)) if data.round_trip_ms else None
        failovers, floor = Failovers(bin_dir, data, network), Floor(bin_dir, data, network)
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
    clusters. No round begins after `minutes`."""

    def __init__(
        self,
        bin_dir: Path,
        results: Results,
        file: Path,
        logs: Path | None = None,
        minutes: float = math.inf,
    ) -> None:
        self._bin_dir, self._results, self._file, self._logs = bin_dir, results, file, logs
        self._began = time.monotonic()
        self._deadline = self._began + 60 * minutes
        self._done = self._total = 0

    def play(self, steps: Sequence[Step]) -> None:
        self._total = self._done + len(steps)
        for _, on_same_clusters in groupby(steps, lambda step: step[0].clusters):
            left = list(on_same_clusters)
            for _ in range(_MAX_FAILURES):
                if left and self._has_time():
                    self._play_until_failure(left)

    def _has_time(self) -> bool:
        return time.monotonic() < self._deadline

    def _play_until_failure(self, left: list[Step]) -> None:
        step = left[0]
        try:
            with _clusters(self._bin_dir, step[0], self._logs) as (failovers, floor):
                while left and self._has_time():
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
