"""`python -m tests.mutants.catch NODE_ID` runs a catcher, and prints the result as a line of JSON.

It runs in a copy of the checkout, and refuses to test any other pgregent than that copy's.
"""

import json
import sys
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

import pgregent
from tests.rigs.sim import assertions

HERE = Path(__file__).resolve().parents[2]


class Failures:
    """A pytest plugin that collects the messages of failed assertions, and other errors."""

    def __init__(self) -> None:
        self.ran = 0
        self.said: list[str] = []
        self.errors: list[str] = []

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        self.ran += call.when == "call" and not report.skipped
        if call.excinfo is not None and not report.skipped:
            error = call.excinfo.value
            asserts = isinstance(error, AssertionError | pytest.fail.Exception)
            heard = self.said if asserts and call.when == "call" else self.errors
            heard.append(f"{type(error).__name__}: {error}")
        return report

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self.errors.append(str(report.longrepr))


def run_test(node: str) -> dict[str, Any]:
    """Run a test, or all cases of one."""
    failures = Failures()
    options = ["-x", "--tb=no", "--no-header", "--no-record", "-pno:cacheprovider", "-pno:xdist"]
    arguments = [*options, "--rootdir", str(HERE), node]
    code = pytest.main(arguments, plugins=[failures])
    if not failures.ran and not failures.errors:
        failures.errors.append(f"nothing was run (pytest's exit code {int(code)})")
    return {"said": failures.said, "errors": failures.errors}


def main() -> int:
    """The result goes to the last line of the standard output."""
    imported = Path(pgregent.__file__).resolve()
    if not imported.is_relative_to(HERE):
        found: dict[str, Any] = {"said": [], "errors": [f"{imported} was imported, not {HERE}"]}
    else:
        assertions.enabled = False
        found = run_test(sys.argv[1])
    print("\n" + json.dumps(found))
    return 0


if __name__ == "__main__":
    sys.exit(main())
