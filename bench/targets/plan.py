"""Which rounds `make bench` runs, and in which order."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby

from bench.floor import Script
from bench.targets.cases import CASES, Case
from bench.targets.results import Results
from bench.workloads import ARCHIVING, BULK_LOAD, DELAYS, EMPTY, SEGMENTS, Workload

_MOST_LONG_ROUNDS = 2
"""Of a case whose downtime is mostly a timer of 20 s."""

Step = tuple[Workload, Case | Script]


@dataclass(frozen=True, slots=True)
class Series:
    """Workloads and cases that take turns on one pair of clusters."""

    workloads: Sequence[str]
    cases: Sequence[Case]
    most_rounds: int | None = None


def _cases(*names: str) -> list[Case]:
    return [case for case in CASES if case.name in names]


DEFAULT = (
    # Crashes come first, because switchovers add segments, which each pg_rewind would copy.
    Series([EMPTY], _cases("sync-postgres", "sync-node")),
    Series([EMPTY], _cases("sync-frozen"), 2),
    Series([EMPTY], _cases("switchover")),
    Series([ARCHIVING], _cases("switchover")),
    Series(["delay-80"], _cases("sync-postgres", "sync-node", "sync-frozen"), 3),
    Series(["delay-30", "delay-80"], _cases("switchover")),
    Series([BULK_LOAD], _cases("switchover")),
    *(Series([name], _cases("switchover"), 3) for name in SEGMENTS),
    Series([EMPTY], _cases("async-postgres", "async-node", "async-frozen", "async-switchover"), 2),
)
"""The clusters of the cases that have a target come first."""


def select(workloads: Sequence[str], cases: Sequence[Case]) -> list[Series]:
    """Return each case under each workload. The cases of one configuration stay together, and the
    delays take turns."""
    plan: list[Series] = []
    for _, group in groupby(workloads, lambda name: name in DELAYS or name):
        names = list(group)
        wanted = [case for case in cases if case.runs_under(names[0])]
        modes = groupby(wanted, lambda case: (case.synchronous, case.fastest))
        plan += [Series(names, list(of_mode)) for _, of_mode in modes]
    return plan


def schedule(results: Results, rounds: Mapping[str, int], plan: Sequence[Series]) -> list[Step]:
    """Return what `results` still lacks of the rounds of these workloads. In every round, a floor
    comes just before its cases."""
    steps: list[Step] = []
    for series in plan:
        for number in range(series.most_rounds or max(rounds.values(), default=0)):
            for name in series.workloads:
                if number < rounds.get(name, 0):
                    turn = _missing(results, name, series.cases, number)
                    steps += [(Workload(name, results.scale), subject) for subject in turn]
    return steps


def _missing(
    results: Results, workload: str, cases: Sequence[Case], number: int
) -> list[Case | Script]:
    turn: list[Case | Script] = []
    wanted = [case for case in cases if number < _MOST_LONG_ROUNDS or not case.waits_long]
    for script, of_floor in groupby(wanted, lambda case: case.floor):
        missing = [case for case in of_floor if len(results.of(workload, case.name)) <= number]
        if missing or len(results.of(workload, script)) <= number:
            turn += [script, *missing]
    return turn
