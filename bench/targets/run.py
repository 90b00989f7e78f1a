"""Runs the rounds. pgregent and the floor take turns, and only one of them has clients."""

import subprocess
import time
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import groupby
from pathlib import Path

import psycopg

from bench.floor import Floor, Script
from bench.measurement import Measurement
from bench.tables import print_progress
from bench.targets.cases import Case
from bench.targets.failovers import Failovers
from bench.targets.results import Failure, Results, Round
from bench.workloads import EMPTY, Workload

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
    just before its cases. The cases of one configuration stay together."""
    steps: list[Step] = []
    for name, count in rounds.items():
        for _, of_mode in groupby(cases, lambda case: (case.synchronous, case.fastest)):
            turn: list[Case | Script] = []
            for script, of_floor in groupby(of_mode, lambda case: case.floor):
                turn += [script, *of_floor]
            steps += [
                (Workload(name, results.scale), subject)
                for number in range(count)
                for subject in turn
                if len(results.of(name, _name(subject))) <= number
                and (number < _MOST_LONG_ROUNDS or not _waits_long(subject))
            ]
    return steps


def _waits_long(subject: Case | Script) -> bool:
    return isinstance(subject, Case) and subject.waits_long


def _name(subject: Case | Script) -> str:
    return subject.name if isinstance(subject, Case) else subject.value


@contextmanager
def _clusters(bin_dir: Path, data: Workload) -> Generator[tuple[Failovers, Floor]]:
    print_progress(f"starting two clusters for the workload {data.name}")
    with ExitStack() as stack:
        with ThreadPoolExecutor() as pool:
            failovers = pool.submit(stack.enter_context, Failovers(bin_dir, data))
            floor = pool.submit(stack.enter_context, Floor(bin_dir, data=data))
        yield failovers.result(), floor.result()


def _measure(failovers: Failovers, floor: Floor, step: Step) -> Measurement:
    """Nothing else may run during a measurement. To save time, the floor's old primary stays down
    until it can rejoin at the same time as pgregent's."""
    workload, subject = step
    if isinstance(subject, Case):
        return failovers.measure(subject, workload)
    failovers.restore()
    return floor.measure(subject, workload)


class Run:
    """Saves the results after each round. A round that fails is recorded, and the next one gets new
    clusters."""

    def __init__(self, bin_dir: Path, results: Results, file: Path) -> None:
        self._bin_dir, self._results, self._file = bin_dir, results, file
        self._began = time.monotonic()
        self._done = self._total = 0

    def play(self, steps: Sequence[Step]) -> None:
        self._total = len(steps)
        for _, with_same_tables in groupby(steps, lambda step: step[0].name == EMPTY):
            left = list(with_same_tables)
            for _ in range(_MAX_FAILURES):
                if left:
                    self._play_until_failure(left)

    def _play_until_failure(self, left: list[Step]) -> None:
        step = left[0]
        try:
            with _clusters(self._bin_dir, step[0]) as (failovers, floor):
                while left:
                    step = left.pop(0)
                    self._done += 1
                    self._record(step, _measure(failovers, floor, step))
                    if left and isinstance(step[1], Case):
                        floor.restore()
        except _ERRORS as error:
            why = str(error).partition("\n")[0]
            self._results.failures.append(Failure(step[0].name, _name(step[1]), why))
            self._show(step, f"failed: {error}")
            self._results.save(self._file)

    def _record(self, step: Step, measured: Measurement) -> None:
        self._results.rounds.append(Round(step[0].name, _name(step[1]), measured))
        self._results.save(self._file)
        self._show(step, f"{measured.downtime_ms:.0f} ms")

    def _show(self, step: Step, outcome: str) -> None:
        workload, subject = step
        what = subject.title if isinstance(subject, Case) else f"floor, {subject}"
        place = f"{self._done}/{self._total} after {time.monotonic() - self._began:.0f} s"
        print_progress(f"{place}: {workload.name}, {what}: {outcome}")
