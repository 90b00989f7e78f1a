"""python -m tests.mutants.run [--only NAME] [--jobs N]: inject each bug, and see it caught.

Each mutant of the catalogue goes into a copy of src/ and tests/ of its own, and its catcher has to
fail there, saying what the catalogue says that it says; before that, every catcher has to pass on
a copy without a bug. Exit code 1: a mutant survived, or a catcher is of no use.
"""

import argparse
import compileall
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.mutants.catalogue import MUTANTS, Catcher, Mutant, Schedules

ROOT = Path(__file__).resolve().parents[2]
LIMIT = 150.0
"""Seconds that a catcher may take, also beside other tests."""
STOP_TIMEOUT = 10.0
"""Seconds for an interrupted catcher to stop its servers."""

SHOWN = 300
"""How many characters of an unexpected message are shown."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """A catcher's assertion messages and errors. An error never counts as passed."""

    said: tuple[str, ...]
    errors: tuple[str, ...]
    seconds: float

    @property
    def passed(self) -> bool:
        return not self.said and not self.errors


def plant(mutant: Mutant, source: Path) -> None:
    """Put the bug into this copy of src/pgregent. Raises ValueError if it does not apply."""
    path = source / mutant.file
    text = path.read_text()
    if text.count(mutant.old) != 1:
        raise ValueError(
            f"mutant {mutant.name}: {mutant.file} has its text {text.count(mutant.old)} times, "
            "expected once: bring the catalogue up to date"
        )
    path.unlink()  # Other copies share the file.
    path.write_text(text.replace(mutant.old, mutant.new))
    for compiled in (path.parent / "__pycache__").glob(f"{path.stem}.*"):
        compiled.unlink()


def _copy(source: Path, to: Path) -> None:
    """The checkout's files are copied; those of another copy are linked, which is much faster."""
    copy_file = shutil.copy2 if source == ROOT else os.link
    being_written = shutil.ignore_patterns("*.pyc.*")
    for part in ("src", "tests"):
        shutil.copytree(source / part, to / part, ignore=being_written, copy_function=copy_file)
    shutil.copy(source / "pyproject.toml", to)


@contextmanager
def _compiled() -> Generator[Path]:
    """A copy of the checkout with its bytecode: compiling takes longer than most catchers."""
    with tempfile.TemporaryDirectory(prefix="pgregent-mutants-") as folder:
        _copy(ROOT, Path(folder))
        compileall.compile_dir(folder, quiet=1)
        yield Path(folder)


def judge(catcher: Catcher, mutant: Mutant | None = None, source: Path = ROOT) -> Outcome:
    """Run a catcher on a copy of `source` with this bug, or without any."""
    with tempfile.TemporaryDirectory(prefix="pgregent-mutant-") as folder:
        copy = Path(folder)
        _copy(source, copy)
        if mutant is not None:
            plant(mutant, copy / "src" / "pgregent")
        return _run(copy, catcher)


def _run(copy: Path, catcher: Catcher) -> Outcome:
    if isinstance(catcher, Schedules):
        what = ["schedules", catcher.theme, str(catcher.last)]
    else:
        what = ["test", catcher]
    path = os.pathsep.join((str(copy / "src"), str(copy)))
    began = time.monotonic()
    process = subprocess.Popen(
        [sys.executable, "-m", "tests.mutants.catch", *what],
        cwd=copy,
        env={
            **os.environ,
            "PYTHONPATH": path,
            "PYTHONDONTWRITEBYTECODE": "1",
        },
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    try:
        output, _ = process.communicate(timeout=LIMIT)
    except subprocess.TimeoutExpired:
        return Outcome((), (f"not done in {LIMIT:.0f} s",), time.monotonic() - began)
    finally:
        _end(process)
    took = time.monotonic() - began
    try:
        found = json.loads(output.splitlines()[-1])
    except (IndexError, ValueError):
        return Outcome((), (f"exit code {process.returncode}: {output[-1000:]}",), took)
    return Outcome(tuple(found["said"]), tuple(found["errors"]), took)


def _end(process: "subprocess.Popen[str]") -> None:
    """Interrupted first, so that a test ends its servers."""
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGINT)
        try:
            process.communicate(timeout=STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            process.communicate()


def survived(mutant: Mutant, outcome: Outcome) -> str:
    """Why the mutant does not count as caught; empty if it was, for the right reason."""
    if outcome.errors:
        return f"not an assertion: {outcome.errors[0][:SHOWN]}"
    if not outcome.said:
        return "no test failed"
    if mutant.says not in outcome.said[0]:
        return f"expected {mutant.says!r} in the message, found: {outcome.said[0][:SHOWN]}"
    return ""


def _baseline(catchers: Iterable[Catcher], pool: ThreadPoolExecutor, source: Path) -> int:
    """Return how many catchers fail on the unchanged source."""
    bad = 0
    each = list(dict.fromkeys(catchers))
    for catcher, outcome in zip(each, pool.map(partial(judge, source=source), each), strict=True):
        if not outcome.passed:
            bad += 1
            said = [*outcome.errors, *outcome.said][0][:SHOWN]
            print(f"fails without a mutant: {catcher}: {said}")
    print(f"{len(each) - bad} of {len(each)} catchers pass without a mutant", flush=True)
    return bad


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.mutants.run", description=__doc__)
    parser.add_argument("--only", action="append", metavar="NAME", help="part of a mutant's name")
    parser.add_argument("--jobs", type=int, default=1, help="copies at work at once (default 1)")
    parser.add_argument(
        "--tests-passed", action="store_true", help="the tests have just run without a mutant"
    )
    options = parser.parse_args()
    chosen = [m for m in MUTANTS if any(o in m.name for o in options.only or [""])]
    if not chosen:
        parser.error(f"no mutant has a name with {options.only}")
    # Told to end, it still ends what it started and removes its copies.
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(128 + number))
    with _compiled() as source, ThreadPoolExecutor(options.jobs) as pool:
        # Schedules are no test of their own, so nothing else has played them.
        catchers = (m.caught_by for m in chosen)
        unproven = (c for c in catchers if not options.tests_passed or isinstance(c, Schedules))
        bad = _baseline(unproven, pool, source)
        outcomes = pool.map(lambda mutant: judge(mutant.caught_by, mutant, source), chosen)
        width = max(len(m.name) for m in chosen)
        for mutant, outcome in zip(chosen, outcomes, strict=True):
            why = survived(mutant, outcome)
            bad += bool(why)
            what = f"SURVIVED ({why})" if why else f"caught by {mutant.caught_by}"
            print(f"{mutant.name:{width}}  {outcome.seconds:5.1f} s  {what}", flush=True)
    print(f"{len(chosen)} mutants" + (f", {bad} problems" if bad else ", all caught"))
    return bad > 0


if __name__ == "__main__":
    sys.exit(main())
