"""Runs tests on source with probes, to learn what each test reaches and how long it takes.

The result is kept until the package, the test's file or a helper in its folder changes.
"""

import hashlib
import json
import os
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest

from tests.rigs.planting import observer
from tests.rigs.planting.bugs import Bug
from tests.rigs.planting.probes import with_probes
from tests.rigs.planting.workplace import Event, Workplace

_EXPECTED_CODES = (
    pytest.ExitCode.OK,
    pytest.ExitCode.TESTS_FAILED,
    pytest.ExitCode.NO_TESTS_COLLECTED,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Surveyed:
    """A test that passes without a bug."""

    test: str
    seconds: float
    setup: float
    """The longest set-up in the test's file, which it may need if it runs first."""
    reached: dict[str, list[int]]
    """The lines of the statements that it has run, for each file of the source."""

    @property
    def file(self) -> str:
        return self.test.partition("::")[0]

    def reaches(self, bug: Bug) -> bool:
        """A bug outside of functions can affect any test that uses its file."""
        lines = self.reached.get(bug.file, [])
        return bool(lines) if bug.statement is None else bug.statement in lines


class BrokenTests(Exception):
    """pytest cannot run the tests even without a bug."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    packages: Sequence[str]
    """The folders below src/pgregent that get probes."""
    quick: bool
    """Whether to run the tests of `make test`, or the others that are not `exhaustive`."""
    limit: float
    cache: Path

    def run(self, place: Workplace, files: Sequence[str]) -> tuple[list[Surveyed], list[str]]:
        """Return the tests of these files that pass, and the node ids of those that fail or exceed
        the time limit."""
        sources = {
            path.relative_to(place.source).as_posix(): path.read_bytes()
            for package in self.packages
            for path in sorted((place.source / package).rglob("*.py"))
        }
        kept = {file: self._kept_at(place, file, sources) for file in files}
        found = {file: json.loads(path.read_text()) for file, path in kept.items() if path.exists()}
        if missing := [file for file in files if file not in found]:
            events, places = self._probe(place, missing, sources)
            for file in missing:
                own = [event for event in events if event["test"].startswith(f"{file}::")]
                failed = sorted({event["test"] for event in own if event["kind"] == "failed"})
                passed = [asdict(test) for test in _passed(own, places)]
                found[file] = {"passed": passed, "failed": failed}
                # A set-up may succeed next time, for example once a program is installed.
                if not any(event.get("when") == "setup" for event in own):
                    _keep(kept[file], found[file])
        results = found.values()
        tests = [Surveyed(**test) for result in results for test in result["passed"]]
        return tests, [test for result in results for test in result["failed"]]

    def _kept_at(self, place: Workplace, file: str, sources: dict[str, bytes]) -> Path:
        path = place.root / file
        helpers = sorted(set(path.parent.glob("*.py")) - set(path.parent.glob("test_*.py")))
        texts = [one.read_bytes() for one in (path, *helpers)]
        key = repr((file, self.quick, self.limit, sources, texts))
        return self.cache / f"{hashlib.sha256(key.encode()).hexdigest()[:24]}.json"

    def _probe(
        self, place: Workplace, files: Sequence[str], sources: dict[str, bytes]
    ) -> tuple[list[Event], list[str]]:
        shared = place.root / observer.REACHED
        places: list[str] = []
        probed = {file: with_probes(file, text, shared, places) for file, text in sources.items()}
        shared.write_bytes(bytes(len(places) + 1))
        shared.chmod(0o666)  # Some agents run as another user.
        suite = ["--suite=quick"] if self.quick else ["--suite=slow", "-m", "not exhaustive"]
        try:
            with place.changed(probed):
                code, events = place.run_pytest([*suite, f"--timeout={self.limit}", *files])
        finally:
            shared.unlink()
        if code not in _EXPECTED_CODES:
            raise BrokenTests(place.output())
        return events, places


def _passed(events: list[Event], places: list[str]) -> list[Surveyed]:
    passed = [event for event in events if event["kind"] == "passed"]
    setup = max((event["setup"] for event in passed), default=0.0)
    tests: list[Surveyed] = []
    for event in passed:
        reached: dict[str, list[int]] = {}
        for probe in event["reached"]:
            file, _, line = places[probe].rpartition(":")
            reached.setdefault(file, []).append(int(line))
        tests.append(
            Surveyed(test=event["test"], seconds=event["seconds"], setup=setup, reached=reached)
        )
    return tests


def _keep(path: Path, result: object) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = path.with_suffix(f".{os.getpid()}")
    unfinished.write_text(json.dumps(result))
    unfinished.rename(path)
