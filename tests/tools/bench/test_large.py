"""Tests what `python -m bench.large` refuses, the table that it prints, and a run at a tiny
size."""

import sys
from pathlib import Path

import pytest

from bench.large.rejoining import files_to_change
from bench.large.results import ROWS, Column, Figure, Results, read
from tests.rigs.cluster.command import Finished, run_command
from tests.rigs.postgresql import versions
from tests.rigs.suites.postgresql import reachable


def run(place: Path, *arguments: object) -> Finished:
    words = map(str, ("--json", place / "large.json", *arguments))
    root = Path(__file__).parents[3]
    return run_command(sys.executable, "-m", "bench.large", *words, timeout=900, cwd=root)


def test_the_table_shows_what_is_incomplete(tmp_path: Path) -> None:
    own = {
        "clone": [Figure(61.2)],
        "rewind": [Figure(1.0), Figure(4.0), Figure(9.0)],
        "doctor": [Figure(0.5, note="no answer")],
    }
    bare = {"clone": [Figure(59.9)], "rewind": [Figure(2.0)]}
    columns = [Column("1 GB", own, bare, complete=True), Column("10 GB", failure="no space")]
    Results("2026-12-29", "a machine", {"size": columns}).save(tmp_path / "large.json")
    table = read(tmp_path / "large.json").table()
    assert "| 61 (60) | - |" in table and "| 0.50 † | - |" in table
    assert "| **4.0** (2.0) | - |" in table
    assert "1 GB: no answer" in table and "10 GB failed: no space" in table
    assert columns[0].slow_rounds() == [f"Round 3 of {ROWS['rewind']} took 9.0 s with 1 GB.\n"]


def test_a_repair_follows_changes_in_a_hundredth_of_the_files(tmp_path: Path) -> None:
    sizes = {f"base/5/{16384 + number}": number for number in range(1, 101)}
    sizes |= {f"base/5/{number}": 500 for number in range(1000, 1100)}
    (tmp_path / "base/5").mkdir(parents=True)
    for name, size in sizes.items():
        (tmp_path / name).write_bytes(bytes(size))
    assert [path.stat().st_size for path in files_to_change(tmp_path, template0=4)] == [100, 50]


@pytest.mark.exhaustive
@pytest.mark.needs("prerelease", "micromamba")
def test_what_fits_on_the_disk_is_measured_and_verified(tmp_path: Path) -> None:
    # A dump of Debian's 15 may be too recent for the new version.
    programs = ("--bin-dir", versions.bin_dir_of(15), "--upgrade-to", reachable(18))
    done = run(tmp_path, *programs, "--gigabytes", 1e9)
    assert done.code == 2 and "GB free" in done.err and not (tmp_path / "large.json").exists()

    small = ("--gigabytes", 0.01, "--wal-megabytes", 320)
    done = run(tmp_path, *programs, *small, "--rounds", 1, "--only", "size")
    assert done.code == 0, done.message
    others = ("--step=failover", "--step=switchover", "--step=doctor")
    done = run(tmp_path, *programs, "--tables", 50, "--rounds", 1, "--only", "tables", *others)
    assert done.code == 0, done.message
    columns = [c for found in read(tmp_path / "large.json").databases.values() for c in found]
    assert [column.complete for column in columns] == [True] * 4
    assert ROWS.keys() - columns[0].pgregent.keys() == {"pg_upgrade"}
    assert ROWS.keys() - columns[0].bare.keys() == {"doctor", "command"}
