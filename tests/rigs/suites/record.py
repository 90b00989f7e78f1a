"""This pytest plugin records how each test ended, when, on which source, and how long it took.

Each result is saved at once, so a run that is interrupted loses only its running tests.
"""

import os
import sqlite3
import sys
import time
from contextlib import closing
from dataclasses import astuple, dataclass
from pathlib import Path

import pytest

from tests.rigs import conda
from tests.rigs.suites.fingerprints import Fingerprints

_TABLE = """
    CREATE TABLE IF NOT EXISTS tests (
        variant, test, passed, ended, seconds, cpu_seconds, checkout, package,
        PRIMARY KEY (variant, test))
"""
_BUSY_S = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """The last result of a test."""

    passed: bool
    ended: float
    seconds: float
    """The time of the test, with its set-up and teardown."""
    cpu_seconds: float | None = None
    """None unless the run had `--cpu-time`."""
    checkout: str
    package: str
    """The two fingerprints of the test's file when pytest started."""


def folder_in(root: Path) -> Path:
    """Return the record's folder. Root writes nothing into another user's checkout."""
    if root.stat().st_uid == os.geteuid():
        return root / ".test-record"
    return conda.cache() / f"record{root}".replace("/", "-")


def variant_of(config: pytest.Config) -> str:
    """Return the options that change what is tested. Each combination has its own results."""
    options = ("bin_dir", "newest", "no_preload")
    given = [f"{name}={value}" for name in options if (value := config.getoption(name, None))]
    return " ".join([f"python={sys.version_info.major}.{sys.version_info.minor}", *given])


def read(root: Path, variant: str) -> dict[str, Entry]:
    """Return the entries by node id."""
    columns = ("passed", "ended", "seconds", "cpu_seconds", "checkout", "package")
    query = f"SELECT test, {', '.join(columns)} FROM tests WHERE variant = ?"
    with closing(_connect(root)) as database:
        rows = database.execute(query, [variant])
        return {test: Entry(**dict(zip(columns, row, strict=True))) for test, *row in rows}


def _connect(root: Path) -> sqlite3.Connection:
    folder = folder_in(root)
    folder.mkdir(exist_ok=True)
    database = sqlite3.connect(folder / "results.sqlite", timeout=_BUSY_S, isolation_level=None)
    database.execute("PRAGMA synchronous = OFF")
    database.execute(_TABLE)
    return database


class _Recorder:
    def __init__(self, config: pytest.Config) -> None:
        self._variant = variant_of(config)
        self._fingerprints = Fingerprints(config.rootpath)
        self._database = _connect(config.rootpath)
        self._reports: dict[str, list[pytest.TestReport]] = {}
        config.add_cleanup(self._database.close)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        reports = self._reports.setdefault(report.nodeid, [])
        reports.append(report)
        if report.when != "teardown" and not report.failed:
            return
        file = report.nodeid.partition("::")[0]
        was_called = any(one.when == "call" for one in reports)
        entry = Entry(
            passed=was_called and not any(one.failed for one in reports),
            ended=time.time(),
            seconds=sum(one.duration for one in reports),
            cpu_seconds=dict(report.user_properties).get("cpu_seconds"),
            checkout=self._fingerprints.of_checkout(file),
            package=self._fingerprints.of_package(file),
        )
        row = (self._variant, report.nodeid, *astuple(entry))
        self._database.execute("REPLACE INTO tests VALUES (?, ?, ?, ?, ?, ?, ?, ?)", row)
        if report.when == "teardown":
            del self._reports[report.nodeid]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--no-record", action="store_true", help="do not record the tests' results")


def pytest_configure(config: pytest.Config) -> None:
    runs_nothing = any(map(config.getoption, ("collectonly", "setupplan", "setuponly", "help")))
    is_worker = hasattr(config, "workerinput")  # Its controller gets all reports.
    if not (runs_nothing or is_worker or config.getoption("no_record")):
        config.pluginmanager.register(_Recorder(config))
