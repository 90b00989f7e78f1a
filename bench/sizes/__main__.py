"""Time every command, every REST route that reads, the web page's first view and an idle member,
at a usual size and at ten times that size in databases, roles, slots, backups and waiting WAL
files. The two clusters run one after the other, in /dev/shm if that has room."""

import argparse
import compileall
import tempfile
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import pgregent
from bench.signals import exit_on_sigterm
from bench.sizes.cluster import CHECKS_EVERY_S, SizedCluster
from bench.sizes.meter import Cost
from bench.sizes.results import FILE, Results, read
from bench.sizes.run import Run
from bench.sizes.size import FACTOR, USUAL, Size
from bench.tables import describe_machine, print_progress
from tests.rigs import places
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.page import PAGE, fill
from tests.rigs.postgresql import prerelease


def main() -> None:
    parser = _parser()
    given = parser.parse_args()
    _check(parser, given)
    if not given.report:
        _measure_both_sizes(given)
    results = read(given.json)
    print(results.table())
    if given.json.resolve() == FILE:
        if results.large.keys() != results.usual.keys():
            parser.error(f"{given.json} is of an interrupted run; the manual is unchanged")
        fill(PAGE, "sizes", results.excerpt())


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m bench.sizes", description=__doc__)
    add = parser.add_argument
    add("--rounds", type=int, default=3, help="of what only reads; default: %(default)s")
    add("--idle-seconds", type=float, default=CHECKS_EVERY_S, help="default: %(default)s")
    add("--bin-dir", type=Path, default=bin_dir_of(15), help="default: %(default)s")
    add("--upgrade-to", type=Path, default=bin_dir_of(18), help="default: the embedded version 18")
    add("--pgbackrest", type=Path, help="must know both versions; default: Debian's newest")
    add("--json", type=Path, default=FILE, help="default: the manual's results, with its table")
    add("--report", action="store_true", help="only print the stored results")
    return parser


def _check(parser: argparse.ArgumentParser, given: argparse.Namespace) -> None:
    if given.report:
        if not given.json.exists():
            parser.error(f"{given.json} does not exist: run the benchmark without --report first")
        return
    if given.rounds < 1 or given.idle_seconds <= 0:
        parser.error("expected --rounds of at least 1, and --idle-seconds above 0")
    for option, path in (
        ("--bin-dir", given.bin_dir / "postgres"),
        ("--upgrade-to", given.upgrade_to / "postgres"),
        ("--pgbackrest", given.pgbackrest),
        ("--json", given.json.parent),
    ):
        if path and not path.exists():
            parser.error(f"{option}: {path} does not exist")


def _measure_both_sizes(given: argparse.Namespace) -> None:
    # As after an installation. Otherwise each command would compile what has been edited.
    compileall.compile_dir(Path(pgregent.__file__).parent, quiet=1)
    if memory := places.memory():
        tempfile.tempdir = str(memory)
    date = datetime.now(UTC).strftime("%Y-%m-%d")
    results = Results(date, describe_machine(given.bin_dir), USUAL)
    save = partial(results.save, given.json)
    try:
        _measure(USUAL, given, results.usual, save)
        _measure(USUAL.times(FACTOR), given, results.large, save)
    except KeyboardInterrupt:
        raise SystemExit(f"interrupted; the results so far are in {given.json}") from None


def _measure(
    size: Size, given: argparse.Namespace, costs: dict[str, Cost], save: Callable[[], None]
) -> None:
    pgbackrest = given.pgbackrest or prerelease.bin_dir() / "pgbackrest"
    with SizedCluster(bin_dir=given.bin_dir, pgbackrest=pgbackrest.absolute(), size=size) as sized:
        run = Run(
            cluster=sized,
            new_bin_dir=given.upgrade_to.absolute(),
            rounds=given.rounds,
            idle_seconds=given.idle_seconds,
        )
        for label, cost in run.costs():
            figures = f"{cost.cpu_ms:,.1f} ms of CPU time in {cost.wall_ms:,.1f} ms"
            print_progress(f"{datetime.now():%H:%M:%S} {label}: {figures}")
            costs[label] = cost
            save()


if __name__ == "__main__":
    exit_on_sigterm()
    main()
