"""Decides from the record which tests are left to run, and estimates how long they will take."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from tests.rigs.suites.areas import area_of
from tests.rigs.suites.record import Entry

WORKERS = 3
"""Files run three at a time, because tests of servers wait much."""
_QUICK_S = 0.1
_SLOW_S = 2.0
_WITH_NEEDS_S = 20.0
"""What a test is assumed to take until it has passed on this machine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """A test that pytest has collected."""

    id: str
    is_quick: bool = False
    runs_alone: bool = False
    needs: frozenset[str] = frozenset()

    @property
    def file(self) -> str:
        return self.id.partition("::")[0]


def left_of(
    cases: Sequence[Case], record: Mapping[str, Entry], counts_as_passed: Callable[[Case], bool]
) -> list[Case]:
    """Return the tests that have to run. A file with a failure runs whole, because an earlier test
    of the file may have caused the failure."""
    failed = {case.file for case in cases if case.id in record and not record[case.id].passed}
    return [case for case in cases if case.file in failed or not counts_as_passed(case)]


def quickest_first(cases: Sequence[Case], record: Mapping[str, Entry]) -> list[Case]:
    """Sort the files. The tests of one file share servers, and keep their order."""
    seconds = _seconds_by_file(cases, record)
    return sorted(cases, key=lambda case: (seconds[case.file], case.file))


def estimate(cases: Sequence[Case], record: Mapping[str, Entry]) -> float:
    """Return the seconds that a run of these tests will take."""
    alone = _seconds_by_file((case for case in cases if case.runs_alone), record).values()
    shared = _seconds_by_file((case for case in cases if not case.runs_alone), record).values()
    return sum(alone) + max([sum(shared) / WORKERS, *shared])


def describe(cases: Sequence[Case], record: Mapping[str, Entry]) -> list[str]:
    """Return a line for each area with tests that are left, and the total."""
    areas: dict[str, list[Case]] = {}
    for case in cases:
        areas.setdefault(area_of(case.file.removeprefix("tests/")) or "", []).append(case)
    lines = [f"  {area:<18} {_amount(own, record)}" for area, own in sorted(areas.items())]
    lines.append(f"Left to run: {_amount(cases, record)}.")
    if guessed := sum(_recorded(case, record) is None for case in cases):
        lines.append(f"The time is a guess for {_counted(guessed, 'test')} with no recorded time.")
    return lines


def _amount(cases: Sequence[Case], record: Mapping[str, Entry]) -> str:
    files = _counted(len({case.file for case in cases}), "file")
    seconds = estimate(cases, record)
    duration = f"{seconds:.0f} s" if seconds < 120 else f"{seconds / 60:.0f} min"
    return f"{_counted(len(cases), 'test')} in {files}, about {duration}"


def _counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def _recorded(case: Case, record: Mapping[str, Entry]) -> float | None:
    """The time of a failure says little: the test may have ended early, or waited to its limit."""
    entry = record.get(case.id)
    return entry.seconds if entry and entry.passed else None


def _seconds_by_file(cases: Iterable[Case], record: Mapping[str, Entry]) -> dict[str, float]:
    files: dict[str, float] = {}
    for case in cases:
        recorded = _recorded(case, record)
        seconds = _guessed(case) if recorded is None else recorded
        files[case.file] = files.get(case.file, 0.0) + seconds
    return files


def _guessed(case: Case) -> float:
    if case.is_quick:
        return _QUICK_S
    return _WITH_NEEDS_S if case.needs else _SLOW_S
