"""Decides from the record which tests are left to run, and estimates how long they will take."""

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from tests.rigs.suites.areas import area_of
from tests.rigs.suites.record import Entry
from tests.rigs.suites.times import FileTime, Times

WORKERS = 3
"""Files run three at a time, because tests of servers wait much."""
_QUICK_S = 0.1
_SLOW_S = 2.0
_WITH_NEEDS_S = 20.0
"""What a test is assumed to take if neither it nor its file has been measured."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """A test that pytest has collected."""

    id: str
    is_quick: bool = False
    runs_alone: bool = False
    is_wider: bool = False
    needs: frozenset[str] = frozenset()
    subject: str = ""
    choices: frozenset[tuple[str, str]] = frozenset()
    """Cases with one subject and different choices are alternatives; see rotation.py."""

    @property
    def file(self) -> str:
        return self.id.partition("::")[0]

    @property
    def function(self) -> str:
        return self.id.partition("[")[0]

    @property
    def area(self) -> str:
        return area_of(self.file.removeprefix("tests/")) or ""


def left_of(
    cases: Sequence[Case], record: Mapping[str, Entry], counts_as_passed: Callable[[Case], bool]
) -> list[Case]:
    """Return the tests that have to run. A file with a failure runs whole, because an earlier test
    of the file may have caused the failure."""
    failed = {case.file for case in cases if case.id in record and not record[case.id].passed}
    return [case for case in cases if case.file in failed or not counts_as_passed(case)]


def measured(cases: Sequence[Case], record: Mapping[str, Entry]) -> dict[str, FileTime]:
    """Return the times of the files whose tests have all passed with their CPU time measured."""
    files: dict[str, list[Entry | None]] = {}
    for case in cases:
        files.setdefault(case.file, []).append(record.get(case.id))
    return {
        file: FileTime(
            tests=len(entries),
            seconds=sum(one.seconds for one in entries),
            cpu_seconds=sum(one.cpu_seconds for one in entries),
        )
        for file, entries in files.items()
        if all(one and one.passed and one.cpu_seconds is not None for one in entries)
    }


@dataclass(frozen=True, slots=True, kw_only=True)
class Durations:
    """How long tests take: as they did on this machine, or else as tests/times.csv says."""

    record: Mapping[str, Entry]
    times: Times = frozendict()

    def quickest_first(self, cases: Sequence[Case]) -> list[Case]:
        """Sort the files. The tests of one file share servers, and keep their order."""
        seconds = self._by_file(cases)
        return sorted(cases, key=lambda case: (seconds[case.file], case.file))

    def mixed(self, cases: Sequence[Case]) -> list[Case]:
        """Order the files so that one worker gets the longest ones, and the others the shortest.

        The large systems of long files use CPU time even while a test waits for them. Three of them
        at once leave almost none for their tests, which then take many times as long."""
        seconds = self._by_file(case for case in cases if not case.runs_alone)
        waiting = deque(sorted(seconds, key=lambda file: (seconds[file], file)))
        places: dict[str, int] = {}
        to_fill = 0.0
        while waiting:
            if to_fill > 0:
                file = waiting.popleft()
                to_fill -= seconds[file]
            else:
                file = waiting.pop()
                to_fill += (WORKERS - 1) * seconds[file]
            places[file] = len(places)
        return sorted(cases, key=lambda case: (places.get(case.file, -1), case.file))

    def estimate(self, cases: Sequence[Case]) -> float:
        """Return the seconds that a run of these tests will take."""
        alone = self._by_file(case for case in cases if case.runs_alone).values()
        shared = self._by_file(case for case in cases if not case.runs_alone).values()
        return sum(alone) + max([sum(shared) / WORKERS, *shared])

    def describe(self, cases: Sequence[Case]) -> list[str]:
        """Return a line for each area with tests that are left, and the total."""
        areas: dict[str, list[Case]] = {}
        for case in cases:
            areas.setdefault(case.area, []).append(case)
        lines = [f"  {area:<18} {self._amount(own)}" for area, own in sorted(areas.items())]
        lines.append(f"Left to run: {self._amount(cases)}.")
        if guessed := sum(self._measured(case) is None for case in cases):
            tests = _counted(guessed, "test")
            lines.append(f"The time is a guess for {tests} with no recorded time.")
        return lines

    def _amount(self, cases: Sequence[Case]) -> str:
        files = _counted(len({case.file for case in cases}), "file")
        seconds = self.estimate(cases)
        duration = f"{seconds:.0f} s" if seconds < 120 else f"{seconds / 60:.0f} min"
        return f"{_counted(len(cases), 'test')} in {files}, about {duration}"

    def _measured(self, case: Case) -> float | None:
        # The time of a failure says little: the test may have ended early, or waited to its limit.
        if (entry := self.record.get(case.id)) and entry.passed:
            return entry.seconds
        of_file = self.times.get(case.file)
        return of_file.seconds / of_file.tests if of_file else None

    def _by_file(self, cases: Iterable[Case]) -> dict[str, float]:
        files: dict[str, float] = {}
        for case in cases:
            seconds = self._measured(case)
            seconds = _guessed(case) if seconds is None else seconds
            files[case.file] = files.get(case.file, 0.0) + seconds
        return files


def _counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def _guessed(case: Case) -> float:
    if case.is_quick:
        return _QUICK_S
    return _WITH_NEEDS_S if case.needs else _SLOW_S
