"""Plants a random sample of small bugs in a package, and lists those that no test catches.

Each bug is planted in a copy of the checkout. The tests that reach its line run quickest first,
until one fails or the time is up. The exit code is 0 however many bugs survive.
"""

import argparse
import os
import random
import signal
import sys
import textwrap
from functools import partial
from pathlib import Path

from tests.rigs.checkout import ROOT
from tests.rigs.planting.measure import Measurement, measure
from tests.rigs.planting.survey import BrokenTests
from tests.rigs.planting.trial import Result
from tests.rigs.suites.areas import area_of, folder_of

_SOURCE = ROOT / "src/pgregent"


def _positive(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f'"{text}" is not a positive number')
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.rigs.planting", description=__doc__)
    add = parser.add_argument
    add("package", nargs="+", help="folders or files below src/pgregent, such as entry/gate")
    add("--seed", type=int, help="repeat the sample of this seed (default: a new one)")
    add("--bugs", type=_positive, default=40, help="the size of the sample (default: 40)")
    add("--limit", type=_positive, default=120, help="seconds for each bug (default: 120)")
    add("--jobs", type=_positive, default=1, help="how many bugs to try at a time (default: 1)")
    add("--quick", action="store_true", help="use only the tests of `make test`")
    add("--tests", nargs="+", type=Path, help="files or folders (default: the package's folder)")
    return parser


def _package_of(target: str) -> str:
    package = folder_of(area_of(f"{target}/") or "")
    return package if package and (_SOURCE / package).is_dir() else target.partition("/")[0]


def _measurement() -> Measurement:
    parser = _parser()
    given = parser.parse_args()
    targets = [
        one.removeprefix("src/").removeprefix("pgregent/").strip("/") for one in given.package
    ]
    for target in targets:
        if not target or not (_SOURCE / target).exists():
            parser.error(f'src/pgregent has no folder or file "{target}"')
    packages = sorted(set(map(_package_of, targets)))
    files: list[Path] = []
    for path in given.tests or [ROOT / "tests" / package for package in packages]:
        if not path.exists() or not path.resolve().is_relative_to(ROOT / "tests"):
            parser.error(f"there are no tests in {path}: name files or folders with --tests")
        files += sorted(path.rglob("test_*.py")) if path.is_dir() else [path]
    return Measurement(
        root=ROOT,
        targets=targets,
        packages=packages,
        test_files=list(dict.fromkeys(str(file.resolve().relative_to(ROOT)) for file in files)),
        seed=random.randrange(1_000_000) if given.seed is None else given.seed,
        count=given.bugs,
        limit=given.limit,
        only_quick=given.quick,
        jobs=given.jobs,
    )


def _print_survivor(result: Result) -> None:
    bug = result.bug
    why = f"{result.passed} of the {result.reaching} tests that reach it ran, and passed"
    print(f"\n{bug.file}:{bug.line}: {why if result.reaching else 'no test reaches it'}")
    print(f"  - {textwrap.shorten(bug.old, 300)}")
    print(f"  + {textwrap.shorten(bug.new, 300)}")


def main() -> int:
    what = _measurement()
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    # Each of these ends the tests and removes the copies, also in a shell's background job.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        results = measure(what, partial(print, flush=True))
    except BrokenTests as error:
        print(f"{error}\nThe tests cannot run even without a bug.", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("Interrupted. The next run keeps the finished surveys.", file=sys.stderr)
        return 130
    survivors = [result for result in results if not result.caught_by]
    for result in survivors:
        _print_survivor(result)
    caught = len(results) - len(survivors)
    targets = ", ".join(what.targets)
    print(f"\n{targets}, seed {what.seed}: the tests caught {caught} of {len(results)} bugs.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
