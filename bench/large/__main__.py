"""Measure failover, switchover, rewind, a return after a long absence, clone, a repair in place,
`doctor`, a backup test and `upgrade --check` on two members, beside the bare tools: with many
gigabytes, and with many tables in 50 databases, each at one tenth and at full size. The clusters
are created in $TMPDIR, one at a time."""

import argparse
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from itertools import count
from pathlib import Path

import psycopg

from bench.large import timeline
from bench.large.bare import Bare
from bench.large.cluster import LargeCluster
from bench.large.data import DATABASES, GB, Data, ManyBytes, ManyTables
from bench.large.operations import Operations
from bench.large.rejoining import back_up
from bench.large.results import Column, Results, Rounds, read
from bench.large.steps import LIMIT_S, Figures, Steps, run_program
from bench.tables import describe_machine, print_progress, show_logs_on_failure
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.postgresql import pinned_debian, prerelease

_DATABASES = ("size", "tables")
_STEPS = ("failover", "switchover", "absence", "clone", "repair", "doctor", "backup", "upgrade")
_REPEATED = ("failover", "switchover", "absence", "repair")
_LEAST_WAL_MEGABYTES = 320
"""The primary must remove WAL during an absence, in spite of its `wal_keep_size`."""
_COPIES = 3
"""Two members, and a clone or a restored backup."""
_WAL_BYTES, _LEFT_FREE = GB, 5 * GB
"""For each copy; and for the compressed backup and the archive."""


def main() -> None:
    parser = _parser()
    given = parser.parse_args()
    given.bin_dir = given.bin_dir or pinned_debian.bin_dir()
    databases = _choose_databases(parser, given)
    date = datetime.now(UTC).strftime("%Y-%m-%d")
    earlier = read(given.json).databases if given.json.exists() else {}
    results = Results(date, describe_machine(given.bin_dir), earlier)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        for data in databases:
            columns = results.databases[data.name] = []
            for tenths in (10,) if given.full_size else (1, 10):
                columns.append(Column(data.label(tenths)))
                _measure(data, tenths, given, columns[-1], partial(results.save, given.json))
    except KeyboardInterrupt:
        raise SystemExit(f"interrupted; the results so far are in {given.json}") from None
    print(results.table())
    raise SystemExit(any(c.failure for data in databases for c in results.databases[data.name]))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m bench.large", description=__doc__)
    add = parser.add_argument
    add("--gigabytes", type=float, help="of one member; default: what the disk allows")
    add("--tables", type=int, default=100_000, help="default: %(default)s")
    add("--rounds", type=int, default=3, help=f"of {', '.join(_REPEATED)}; default: %(default)s")
    add("--wal-megabytes", type=int, default=1024, help="of an absence; default: %(default)s")
    add("--full-size", action="store_true", help="leave out the run at one tenth of the size")
    add("--step", choices=_STEPS, action="append", default=[], help="run only these steps")
    add("--only", choices=_DATABASES, help="measure one database, and keep the other's results")
    add("--without", choices=_STEPS, action="append", default=[], help="leave out this step")
    add("--bin-dir", type=Path, help="default: a PostgreSQL 15 of Debian that can be upgraded")
    add("--upgrade-to", type=Path, default=bin_dir_of(18), help="default: the embedded version 18")
    add("--pgbackrest", type=Path, help="must know both versions; default: Debian's newest")
    add("--json", type=Path, default=Path("large.json"), help="the results; default: %(default)s")
    add("--timelines", type=Path, help="a directory for the merged logs of pgregent's rounds")
    return parser


def _choose_databases(parser: argparse.ArgumentParser, given: argparse.Namespace) -> list[Data]:
    """Exit with a message unless they fit on the disk."""
    place = tempfile.gettempdir()
    if subprocess.check_output(["stat", "-f", "-c", "%T", place], text=True).strip() == "tmpfs":
        parser.error(f"{place} is in memory: set TMPDIR to a directory on disk")
    for option, bin_dir in (("--bin-dir", given.bin_dir), ("--upgrade-to", given.upgrade_to)):
        if not (bin_dir / "postgres").exists():
            parser.error(f"{option}: {bin_dir / 'postgres'} does not exist")
    if given.pgbackrest and not given.pgbackrest.is_file():
        parser.error(f"--pgbackrest: {given.pgbackrest} does not exist")
    if given.tables < DATABASES or (given.gigabytes is not None and given.gigabytes < 0.001):
        parser.error(f"expected --tables of at least {DATABASES}, and --gigabytes of 0.001 or more")
    if given.wal_megabytes < _LEAST_WAL_MEGABYTES:
        parser.error(f"expected --wal-megabytes of at least {_LEAST_WAL_MEGABYTES}")
    free = shutil.disk_usage(place).free
    room = (free - _LEFT_FREE) // _COPIES - _WAL_BYTES
    every = (ManyBytes(given.gigabytes or max(1, room // GB)), ManyTables(given.tables))
    databases: list[Data] = [data for data in every if given.only in (None, data.name)]
    for data in databases:
        if data.bytes_per_copy > room:
            needed = _COPIES * (data.bytes_per_copy + _WAL_BYTES) + _LEFT_FREE
            parser.error(
                f"{data.label(10)} would need {needed / GB:.0f} GB, for {_COPIES} copies and "
                f"{_LEFT_FREE // GB} GB to spare, but {place} has {free / GB:.0f} GB free: choose "
                "less, or set TMPDIR"
            )
    return databases


def _measure(
    data: Data, tenths: int, given: argparse.Namespace, column: Column, save: Callable[[], None]
) -> None:
    """Fill the column. A failure ends only the run of this size."""
    new_bin_dir = given.upgrade_to.absolute()
    try:
        pgbackrest = given.pgbackrest or prerelease.bin_dir() / "pgbackrest"
        cluster = LargeCluster(bin_dir=given.bin_dir, pgbackrest=pgbackrest.absolute())
        with cluster, show_logs_on_failure(cluster):
            operations = Operations(cluster, new_bin_dir, given.wal_megabytes)
            primary = cluster.wait_healthy()
            run_program(*cluster.pgbackrest(primary), "stanza-create", cwd=cluster.work_dir)
            with _announced(f"{column.label}: building"):
                data.build(cluster.superuser(primary), tenths)
                # Until there is a backup, new agents read the repository every few seconds.
                back_up(cluster.pgbackrest(primary), cluster.work_dir)
                operations.settle()
            steps = operations.steps
            if given.timelines:
                steps = _with_timelines(steps, cluster, given.timelines / column.label)
            _run_steps(f"{column.label}, pgregent", steps, given, column.pgregent, save)
            with _announced(f"{column.label}: verifying both members, and stopping the agents"):
                _verify(cluster, data, tenths)
                bare = Bare(cluster, cluster.primary(), new_bin_dir, given.wal_megabytes)
                assert cluster.stop(LIMIT_S) == 0, "the cluster did not stop cleanly"
                bare.start()
            _run_steps(f"{column.label}, bare tools", bare.steps, given, column.bare, save)
            column.complete = True
            print_progress("removing the cluster")
    except (AssertionError, RuntimeError, psycopg.Error, subprocess.TimeoutExpired) as error:
        print_progress(f"failed: {error}")
        column.failure = str(error).partition("\n")[0]
    finally:
        save()


def _with_timelines(steps: Steps, cluster: LargeCluster, folder: Path) -> Steps:
    def run(name: str, rounds: Iterator[int]) -> Figures:
        with timeline.recorded(cluster.logs(), folder / f"{name}-{next(rounds)}.txt"):
            return steps[name]()

    return {name: partial(run, name, count(1)) for name in steps}


def _run_steps(
    title: str, steps: Steps, given: argparse.Namespace, rounds: Rounds, save: Callable[[], None]
) -> None:
    for name, step in steps.items():
        if name in given.without or name not in (given.step or _STEPS):
            continue
        with _announced(f"{title}: {name}"):
            for _ in range(given.rounds if name in _REPEATED else 1):
                for key, figure in step().items():
                    print_progress(f"  {key}: {figure.seconds:.2f} s {figure.note}")
                    rounds.setdefault(key, []).append(figure)
                save()


def _verify(cluster: LargeCluster, data: Data, tenths: int) -> None:
    def differences(name: str) -> list[str]:
        return [f"{name}: {text}" for text in data.differences(cluster.superuser(name), tenths)]

    with ThreadPoolExecutor() as pool:
        found = [text for texts in pool.map(differences, cluster.members) for text in texts]
    assert not found, "; ".join(found[:5])


@contextmanager
def _announced(what: str) -> Generator[None]:
    print_progress(f"{time.strftime('%H:%M:%S')} {what}")
    began = time.monotonic()
    yield
    print_progress(f"  done after {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
