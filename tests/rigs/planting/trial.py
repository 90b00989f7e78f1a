"""Plants one bug, and runs the tests that reach it until one fails or the time is up."""

import time
from collections.abc import Sequence
from dataclasses import dataclass

from tests.rigs.planting.bugs import Bug
from tests.rigs.planting.survey import Surveyed
from tests.rigs.planting.workplace import Event, Workplace
from tests.rigs.suites import only

_HANG_FACTOR = 5
_HANG_MARGIN_S = 30.0
"""A test hangs if it takes that many times as long as without the bug, and this much more."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """What has become of a bug so far."""

    bug: Bug
    caught_by: str = ""
    reaching: int = 0
    passed: int = 0
    """The number of tests that reach the bug, and of those that have passed with it."""
    seconds: float = 0.0


def choose(tests: Sequence[Surveyed], seconds: float) -> list[Surveyed]:
    """Return the quickest tests that fit into the time, or the quickest one if none does. Those of
    one file stay together, because they share their set-up."""
    files: dict[str, list[Surveyed]] = {}
    for test in sorted(tests, key=lambda test: test.setup + test.seconds):
        cost = test.seconds + (0.0 if test.file in files else test.setup)
        if cost <= seconds or not files:
            files.setdefault(test.file, []).append(test)
            seconds -= cost
    return [test for of_file in files.values() for test in of_file]


def try_tests(place: Workplace, before: Result, tests: Sequence[Surveyed], limit: float) -> Result:
    bug, left = before.bug, limit - before.seconds
    reaching = [test for test in tests if test.reaches(bug)]
    chosen = {test.test: test for test in choose(reaching, left)}
    if not chosen:
        return before
    files = dict.fromkeys(test.file for test in chosen.values())
    options = ["-x", only.write(place.root / "planting-tests", chosen), *files]
    began = time.monotonic()

    def is_enough(events: list[Event]) -> bool:
        return bool(_catcher(events, chosen)) or time.monotonic() > began + left

    with place.changed({bug.file: bug.applied_to((place.source / bug.file).read_bytes())}):
        code, events = place.run_pytest(options, is_enough)
    # A bug can also end pytest before it reports anything, for example in an import.
    caught_by = _catcher(events, chosen) or (f"pytest's exit code {code}" if code else "")
    return Result(
        bug=bug,
        caught_by=caught_by,
        reaching=before.reaching + len(reaching),
        passed=before.passed + sum(event["kind"] == "passed" for event in events),
        seconds=before.seconds + time.monotonic() - began,
    )


def _catcher(events: list[Event], tests: dict[str, Surveyed]) -> str:
    """Return the test that has failed or hangs, or ""."""
    if failed := next((event for event in events if event["kind"] == "failed"), None):
        return failed["test"]
    if events and events[-1]["kind"] == "began":
        test = tests[events[-1]["test"]]
        usual = test.setup + test.seconds
        if time.monotonic() - events[-1]["at"] > usual * _HANG_FACTOR + _HANG_MARGIN_S:
            return f"{test.test}, which hangs"
    return ""
