"""`python -m tests.mutants.catch FILE` runs each catcher whose node id it reads from its input.

It imports pytest once, and forks a process for each catcher, which imports pgregent and the tests
again. That process writes to FILE, and ends with the result as a line of JSON. The standard output
gets a line with its process id, and another one when it has exited.

It runs in a copy of the checkout, and refuses to test any other pgregent than that copy's.
"""

import gc
import importlib
import json
import os
import signal
import sys
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

HERE = Path(__file__).resolve().parents[2]
LIBRARIES = ("asyncio", "ctypes", "pdb", "sqlite3", "tarfile", "tomllib", "unittest", "uvloop")
"""Every run of pytest imports these."""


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


def catch(node: str) -> dict[str, Any]:
    import pgregent

    imported = Path(pgregent.__file__).resolve()
    if not imported.is_relative_to(HERE):
        return {"said": [], "errors": [f"{imported} was imported, not {HERE}"]}

    from tests.rigs.sim import assertions

    assertions.enabled = False
    return run_test(node)


def preload() -> None:
    for name in LIBRARIES:
        importlib.import_module(name)
    gc.freeze()


def redirect_streams(output: Path) -> None:
    with open(os.devnull) as nothing, output.open("w") as file:
        os.dup2(nothing.fileno(), 0)
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)


def main() -> None:
    # After Ctrl-C, only the catcher is interrupted, and this process reports its end.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    preload()
    for line in sys.stdin:
        if (pid := os.fork()) == 0:
            signal.signal(signal.SIGINT, signal.default_int_handler)
            redirect_streams(Path(sys.argv[1]))
            print("\n" + json.dumps(catch(line.removesuffix("\n"))))
            return
        print(pid, flush=True)
        os.waitpid(pid, 0)
        print("exited", flush=True)


if __name__ == "__main__":
    main()
