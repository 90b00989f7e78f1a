"""Runs the selected tests that have not passed on the present source. `.ci/test-all` calls this.

It installs what they need, and says before and afterwards what is left. All other options are
passed to pytest, for example `--suite backups`.
"""

import argparse
import contextlib
import io
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.rigs.suites import backlog, install, only, record, rotation, selection, times
from tests.rigs.suites.backlog import Case, Durations
from tests.rigs.suites.fingerprints import Fingerprints
from tests.rigs.suites.standard import Standard, changed_since

_BY_FILE = ("--dist", "loadfile", "--no-loadscope-reorder")
_INTERRUPTED = 130


@dataclass(slots=True, eq=False)
class _Collection:
    """A pytest plugin that notes what pytest's options select."""

    cases: list[Case] = field(default_factory=list[Case])
    variant: str = ""
    left_out: dict[str, int] = field(default_factory=dict[str, int])
    incomplete_files: set[str] = field(default_factory=set[str])

    def pytest_deselected(self, items: Sequence[pytest.Item]) -> None:
        self.incomplete_files.update(item.nodeid.partition("::")[0] for item in items)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self.variant = record.variant_of(session.config)
        self.left_out = session.config.stash[selection.LEFT_OUT]
        self.cases = [_case_of(item) for item in session.items]


def _case_of(item: pytest.Item) -> Case:
    is_quick = selection.is_quick(item)
    subject, choices = rotation.rotated_by(item)
    return Case(
        id=item.nodeid,
        is_quick=is_quick,
        runs_alone=item.get_closest_marker("timing") is not None,
        is_wider=rotation.is_wider(item),
        needs=frozenset(selection.needs_of(item)),
        subject=subject,
        # A quick case has a stand-in for the server, and so does not replace the others.
        choices=frozenset() if is_quick else choices,
    )


def _collect(options: Sequence[str]) -> _Collection:
    """Exits if pytest refuses the options."""
    found = _Collection()
    # The plugins change the environment, which the later runs of pytest must not inherit.
    with patch.dict(os.environ), contextlib.redirect_stdout(io.StringIO()) as output:
        code = pytest.main(["--collect-only", "-qq", *options], plugins=[found])
    if code:
        is_empty = code == pytest.ExitCode.NO_TESTS_COLLECTED
        print("The options select no test." if is_empty else output.getvalue(), file=sys.stderr)
        sys.exit(2)
    return found


def _run(cases: Sequence[Case], options: Sequence[str], *, timers_first: bool) -> int:
    """Return the exit code."""
    alone = [case for case in cases if case.runs_alone], ()
    shared = [case for case in cases if not case.runs_alone]
    workers = min(backlog.WORKERS, len({case.file for case in shared}))
    others = shared, (f"-n{workers}", *_BY_FILE)
    code = 0
    for part, mode in (alone, others) if timers_first else (others, alone):
        if not part:
            continue
        with tempfile.NamedTemporaryFile(prefix="pgregent-tests-") as listed:
            chosen = only.write(Path(listed.name), (case.id for case in part))
            ended, was_interrupted = _call_pytest([chosen, "--show-failures", *mode, *options])
        if was_interrupted:
            return _INTERRUPTED
        code = code or ended
    return code and 1


def _call_pytest(options: Sequence[str]) -> tuple[int, bool]:
    """Return pytest's exit code, and whether we were told to stop. pytest gets one signal, also
    after Ctrl-C, because a second one would interrupt its clean-up."""
    stops: list[int] = []
    command = [sys.executable, "-m", "pytest", *options]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True) as process:

        def stop(number: int, _: object) -> None:
            if not stops:
                os.killpg(process.pid, signal.SIGINT)
            stops.append(number)

        numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        earlier = {number: signal.signal(number, stop) for number in numbers}
        code = process.wait()
    for number, handler in earlier.items():
        signal.signal(number, handler)
    return code, bool(stops)


def _arguments() -> tuple[argparse.Namespace, list[str]]:
    parser = argparse.ArgumentParser(prog=".ci/test-all", description=__doc__, allow_abbrev=False)
    add = parser.add_argument
    add("--again", action="store_true", help="also run the tests that have passed")
    add("--changed", action="store_true", help="repeat a test only if its own package has changed")
    add("--full", action="store_true", help="run all versions, stores and wider cases")
    add("--save-times", action="store_true", help=f"measure CPU times, and update {times.FILE}")
    add("--since", metavar="COMMIT", help="assume that tests without a record passed on COMMIT")
    add("--list", action="store_true", help="only say what is left")
    given, options = parser.parse_known_args()
    if given.since and not given.changed:
        parser.error("--since goes with --changed: use `make test-changed SINCE=COMMIT`")
    if given.save_times and given.full:
        parser.error(f"{times.FILE} has the times of a run without FULL=1")
    return given, [*options, "--cpu-time"] if given.save_times else options


def main() -> int:
    given, options = _arguments()
    root = Path.cwd()
    try:
        changed_files = changed_since(given.since) if given.since else None
    except subprocess.CalledProcessError:
        print(f"Cannot compare with SINCE={given.since}: name a commit.", file=sys.stderr)
        return 2
    standard = Standard(
        fingerprints=Fingerprints(root),
        only_packages=given.changed,
        not_before=time.time() if given.again else 0.0,
        changed_files=changed_files,
    )
    found = _collect(options)
    failed = {test for test, one in record.read(root, found.variant).items() if not one.passed}
    cases = found.cases if given.full else rotation.chosen(found.cases, also=failed)
    if rotated := len(found.cases) - len(cases):
        found.left_out["with a further version, store or wider bounds, which FULL=1 runs"] = rotated

    def report() -> list[Case]:
        entries = record.read(root, found.variant)
        durations = Durations(record=entries, times=times.read(root))
        in_order = durations.quickest_first if given.changed else durations.mixed
        left = in_order(standard.left_of(cases, entries))
        lines = durations.describe(left) if left else ["No selected test is left to run."]
        if done := len(cases) - len(left):
            lines.append(f"{done} of the {len(cases)} selected tests need not run again.")
        lines += (f"Left out: {count} {why}." for why, count in sorted(found.left_out.items()))
        print("\n".join(lines), flush=True)
        return left

    left = report()
    for package in standard.packages_without_tests():
        print(f"{package} has changed, but has no area: run those of the packages that use it.")
    if given.list or not left:
        return 0
    needs = {need for case in left for need in case.needs}
    if code := install.provide(needs | {"newest"} if "--newest" in options else needs):
        return code
    code = _run(left, options, timers_first=not given.changed)
    if given.save_times:
        whole = [case for case in cases if case.file not in found.incomplete_files]
        measured = backlog.measured(whole, record.read(root, found.variant))
        times.write(root, times.read(root) | measured)
    if report() and not code:
        print("The checkout has changed during the run: repeat the command.")
        return 1
    if code == _INTERRUPTED:
        print("The same command continues from here, if it has no AGAIN=1.")
    elif code:
        print("Tests have failed: see pytest's summaries above.")
    return code


if __name__ == "__main__":
    sys.exit(main())
