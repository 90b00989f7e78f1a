"""Compare pgregent with other tools on one machine, with the same servers, clients and faults.

make race ROUNDS=3
"""

import argparse
import signal
import sys
from pathlib import Path

from bench.race import results
from bench.race.picture import draw
from bench.race.run import run
from bench.race.table import text
from tests.page import PAGE, fill

PICTURE = PAGE.parent / "race.svg"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.race", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="rounds per fault")
    parser.add_argument(
        "--report", action="store_true", help="only rewrite the table and chart from stored results"
    )
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error(f"--rounds is {options.rounds}: it must be at least 1")
    if options.report and not results.FILE.exists():
        parser.exit(2, f"{results.FILE} does not exist: `make race` writes it\n")
    if not options.report:
        signal.signal(signal.SIGTERM, _exit_on_signal)
        try:
            run(options.rounds, results.FILE)
        except RuntimeError as error:
            parser.exit(2, f"{error}\n")
    report(results.FILE, PAGE, PICTURE)


def _exit_on_signal(number: int, _frame: object) -> None:
    """Exit as on Ctrl-C, so that every cluster is stopped."""
    sys.exit(128 + number)


def report(file: Path, page: Path, picture: Path) -> None:
    """Write the table into the page, and draw the chart."""
    found = results.read(file)
    picture.write_text(draw(found))
    fill(page, "race", text(found, picture.name))


if __name__ == "__main__":
    main()
