"""Tests that `python -m bench.sizes` misses no command or route, its tables, and a tiny run."""

import shutil
import sys
from dataclasses import replace
from pathlib import Path

import click
import pytest

from bench.sizes import backup_commands, commands, routes
from bench.sizes.cluster import SizedCluster
from bench.sizes.meter import Cost, Meter
from bench.sizes.results import IDLE, PAGE, Results, read
from bench.sizes.run import Run
from bench.sizes.size import USUAL, Size
from pgregent.cli.main import main
from tests.rigs.cluster.command import run_command
from tests.rigs.postgresql import prerelease
from tests.rigs.suites.postgresql import reachable

LABELS = {
    IDLE,
    PAGE,
    *(command.label for command in commands.TIMED),
    *(f"GET {path}" for path in routes.reading_routes()),
}


def test_each_command_is_timed_or_left_out_for_a_reason() -> None:
    timed = [command.name for command in commands.TIMED]
    left_out = [name for names in commands.LEFT_OUT.values() for name in names]
    assert sorted(timed + left_out) == sorted(commands.all_commands())


@pytest.mark.parametrize("command", commands.TIMED, ids=lambda command: command.label)
def test_the_timed_commands_have_the_options_that_they_are_given(command: commands.Command) -> None:
    found: click.Command | None = main
    for name in command.name.split():
        assert isinstance(found, click.Group)
        found = found.get_command(click.Context(found), name)
    assert found is not None
    known = {option for parameter in found.params for option in parameter.opts}
    assert {word for word in command.options.split() if word.startswith("-")} <= known


def test_each_reading_route_is_timed_with_a_real_path() -> None:
    paths = routes.reading_routes()
    assert {*routes.HEALTH_CHECKS, "/metrics", "/ui/stream"} <= set(paths)
    assert [path for path in paths if "{" in path] == []


def test_the_manual_gets_the_health_checks_and_the_worst_growth(tmp_path: Path) -> None:
    usual = dict.fromkeys(sorted(LABELS), Cost(20.0, 10.0, 5))
    large = usual | {"doctor": Cost(900.0, 300.0, 5), "GET /metrics": Cost(20.0, 25.0, 5)}
    results = Results("2027-01-05", "a machine", USUAL, usual, large)
    results.save(tmp_path / "sizes.json")
    assert read(tmp_path / "sizes.json") == results

    lines = results.excerpt().splitlines()
    rows = [line.strip("| ").split(" | ") for line in lines if line.startswith("|")][2:]
    assert "health check" in rows[0][0] and rows[0][3] == "1.0"
    assert rows[4] == ["`doctor`", "10", "300", "30.0", "20", "900"]
    assert rows[5][:4] == ["`GET /metrics`", "10", "25", "2.5"]
    assert all(label in results.table() for label in LABELS)


def test_the_meter_counts_a_command_once() -> None:
    def burn() -> int:
        program = "import time\nwhile time.process_time() < 0.2: pass"
        return run_command(sys.executable, "-c", program).code

    assert 200 <= Meter().measure(burn).cpu_ms < 400


@pytest.mark.exhaustive
@pytest.mark.needs("prerelease")
def test_everything_is_timed_on_a_cluster_of_the_size(bin_dir: Path) -> None:
    size = Size(databases=2, roles=3, slots=2, backups=3, waiting_wal_files=4)
    pgbackrest = prerelease.bin_dir() / "pgbackrest"
    with SizedCluster(bin_dir=bin_dir, pgbackrest=pgbackrest, size=size) as cluster:
        run = Run(cluster=cluster, new_bin_dir=reachable(18), rounds=1, idle_seconds=1)
        costs = dict(run.costs())
        [(databases, roles, slots, waiting)] = cluster.sql(
            cluster.primary(),
            "SELECT (SELECT count(*) FROM pg_database WHERE datname ~ '^tenant'),"
            " (SELECT count(*) FROM pg_roles WHERE rolname ~ '^tenant'),"
            " (SELECT count(*) FROM pg_replication_slots WHERE slot_name ~ '^consumer'),"
            " (SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name ~ 'ready')",
        )
        backups = list(cluster.work_dir.glob("repository/backup/*/*F"))
    assert (databases, roles, slots, len(backups)) == (2, 3, 2, 3) and waiting >= 4
    assert costs.keys() == LABELS
    assert all(cost.cpu_ms > 0 for cost in costs.values())


@pytest.mark.exhaustive
@pytest.mark.postgresql(15)
@pytest.mark.needs("pgbackrest")
def test_the_backup_commands_are_timed_beside_the_bare_ones(bin_dir: Path) -> None:
    pgbackrest = Path(shutil.which("pgbackrest") or "")
    size = replace(USUAL, backups=5)
    with SizedCluster(bin_dir=bin_dir, pgbackrest=pgbackrest, size=size) as cluster:
        cluster.add_backups()
        costs = list(backup_commands.costs(cluster, rounds=1))
        fulls = list(cluster.work_dir.glob("repository/backup/*/*F"))
    assert len(costs) == 3 and all(own.cpu_ms > 0 < bare.cpu_ms for _, own, bare in costs)
    assert len(fulls) == 6, "the last backup has made the oldest expire"
