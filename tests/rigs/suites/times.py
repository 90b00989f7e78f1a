"""Reads and writes tests/times.csv, which has the measured time of each file of tests.

`python -m tests.rigs.suites.times` prints the time of each area, and the costliest files.
"""

import csv
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.rigs.suites.areas import area_of

FILE = "tests/times.csv"
_COLUMNS = ("file", "tests", "seconds", "cpu_seconds")
_COSTLIEST = 30


@dataclass(frozen=True, slots=True, kw_only=True)
class FileTime:
    tests: int
    seconds: float
    """How long they took in a run of `make test-all`, beside other files."""
    cpu_seconds: float


type Times = Mapping[str, FileTime]


def read(root: Path) -> dict[str, FileTime]:
    """Return the times of the files that still exist."""
    path = root / FILE
    rows = csv.DictReader(path.read_text().splitlines() if path.exists() else ())
    return {
        row["file"]: FileTime(
            tests=int(row["tests"]),
            seconds=float(row["seconds"]),
            cpu_seconds=float(row["cpu_seconds"]),
        )
        for row in rows
        if (root / row["file"]).exists()
    }


def write(root: Path, times: Times) -> None:
    with (root / FILE).open("w") as output:
        table = csv.writer(output, lineterminator="\n")
        table.writerow(_COLUMNS)
        for file, one in sorted(times.items()):
            table.writerow((file, one.tests, f"{one.seconds:.1f}", f"{one.cpu_seconds:.1f}"))


def main() -> None:
    times = read(Path.cwd())
    seconds = Counter[str]()
    cpu_seconds = Counter[str]()
    for file, one in times.items():
        for name in (area_of(file.removeprefix("tests/")), "all measured files"):
            seconds[name] += one.seconds
            cpu_seconds[name] += one.cpu_seconds
    print(f"{'CPU s':>7} {'wall s':>7}")
    for name, cpu in cpu_seconds.most_common():
        print(f"{cpu:7.0f} {seconds[name]:7.0f}  {name}")
    print()
    for file in sorted(times, key=lambda file: -times[file].cpu_seconds)[:_COSTLIEST]:
        print(f"{times[file].cpu_seconds:7.0f} {times[file].seconds:7.0f}  {file}")


if __name__ == "__main__":
    main()
