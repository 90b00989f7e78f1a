"""Measure failover, switchover, rewind, clone, `doctor` and `upgrade --check` on three members:
with many gigabytes, and with many tables in 50 databases, each at one tenth and at full size. The
clusters are created in $TMPDIR, one at a time."""

import argparse
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import psycopg

from bench.large.data import DATABASES, GB, Data, ManyBytes, ManyTables
from bench.large.operations import Operations
from bench.large.results import Column, Results, read
from bench.managed import ManagedCluster
from bench.tables import describe_machine, print_progress, show_logs_on_failure
from tests.rigs.cluster.servers import bin_dir_of

_DATABASES = ("size", "tables")
_STEPS = ("failover", "switchover", "clone", "doctor", "upgrade")
_COPIES = 4
"""Three members and a clone."""
_WAL_BYTES, _LEFT_FREE = GB, 10 * GB
"""For each copy; and what a run leaves to others."""
_PARAMETERS = {"max_slot_wal_keep_size": "-1", "max_wal_size": "512MB"}


def main() -> None:
    parser = _parser()
    given = parser.parse_args()
    databases = _choose_databases(parser, given)
    date = datetime.now(UTC).strftime("%Y-%m-%d")
    earlier = read(given.json).databases if given.json.exists() else {}
    results = Results(date, describe_machine(given.bin_dir), earlier)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        for data in databases:
            columns = results.databases[data.name] = []
            _measure(data, given, columns, partial(results.save, given.json))
    except KeyboardInterrupt:
        raise SystemExit(f"interrupted; the results so far are in {given.json}") from None
    print(results.table())
    raise SystemExit(any(c.failure for data in databases for c in results.databases[data.name]))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m bench.large", description=__doc__)
    add = parser.add_argument
    add("--gigabytes", type=float, help="of one member; default: what the disk allows")
    add("--tables", type=int, default=100_000, help="default: %(default)s")
    add("--only", choices=_DATABASES, help="measure one database, and keep the other's results")
    add("--without", choices=_STEPS, action="append", default=[], help="leave out this step")
    add("--bin-dir", type=Path, default=bin_dir_of(15), help="default: %(default)s")
    add("--upgrade-to", type=Path, default=bin_dir_of(18), help="default: the embedded version 18")
    add("--json", type=Path, default=Path("large.json"), help="the results; default: %(default)s")
    return parser


def _choose_databases(parser: argparse.ArgumentParser, given: argparse.Namespace) -> list[Data]:
    """Exit with a message unless they fit on the disk."""
    place = tempfile.gettempdir()
    if subprocess.check_output(["stat", "-f", "-c", "%T", place], text=True).strip() == "tmpfs":
        parser.error(f"{place} is in memory: set TMPDIR to a directory on disk")
    for option, bin_dir in (("--bin-dir", given.bin_dir), ("--upgrade-to", given.upgrade_to)):
        if not (bin_dir / "postgres").exists():
            parser.error(f"{option}: {bin_dir / 'postgres'} does not exist")
    if given.tables < DATABASES or (given.gigabytes is not None and given.gigabytes < 0.001):
        parser.error(f"expected --tables of at least {DATABASES}, and --gigabytes of 0.001 or more")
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
    data: Data, given: argparse.Namespace, columns: list[Column], save: Callable[[], None]
) -> None:
    """Append a column for each size. A failure ends the run of this database."""
    columns.append(Column(data.label(1)))
    try:
        cluster = ManagedCluster(given.bin_dir, 3, _PARAMETERS)
        with cluster, show_logs_on_failure(cluster):
            operations = Operations(cluster, given.upgrade_to.absolute())
            for before, tenths in ((0, 1), (1, 10)):
                if before:
                    columns.append(Column(data.label(tenths)))
                with _announced(f"{data.label(tenths)}: building"):
                    data.grow(cluster.superuser(operations.settle()), before, tenths)
                    operations.settle()
                _run_steps(operations, given.without, columns[-1], save)
                with _announced(f"{data.label(tenths)}: verifying every member"):
                    _verify(cluster, data, tenths)
                columns[-1].verified = True
                save()
            print_progress("removing the cluster")
    except (AssertionError, RuntimeError, psycopg.Error, subprocess.TimeoutExpired) as error:
        print_progress(f"failed: {error}")
        columns[-1].failure = str(error).partition("\n")[0]
    finally:
        save()


def _run_steps(
    operations: Operations, without: Collection[str], column: Column, save: Callable[[], None]
) -> None:
    for name, step in operations.steps.items():
        if name not in without:
            with _announced(f"{column.label}: {name}"):
                for key, figure in step().items():
                    print_progress(f"  {key}: {figure} {figure.note}")
                    column.figures[key] = figure
            save()


def _verify(cluster: ManagedCluster, data: Data, tenths: int) -> None:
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
