"""Totals of many schedules: across processes and sessions, and faults that never occurred."""

import json
import os
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from tests.sim.nightly import StoredTally, report
from tests.sim.phases import PHASES
from tests.sim.pool import CHUNK, play_all, play_on_all_cores
from tests.sim.schedule import FAULTS
from tests.sim.tally import CORE, COVERAGE_MIN_SCHEDULES, MIGRATION_FILES, Tally, core_hash

ROOT = Path(__file__).parents[2]


def test_two_processes_count_what_one_does() -> None:
    first, last = 1, CHUNK + 2
    seen: list[range] = []
    together = Tally()
    for seeds, part in play_on_all_cores(first, last, jobs=2, seconds=None):
        seen.append(seeds)
        together.add(part)
    assert [seed for seeds in seen for seed in seeds] == [*range(first, last + 1)]
    alone = play_all(range(first, last + 1))
    assert together.cpu_s > 0
    together.cpu_s = alone.cpu_s
    assert together == alone


def test_no_schedule_starts_after_the_time_limit() -> None:
    assert not [*play_on_all_cores(1, None, jobs=2, seconds=0.0)]


def test_an_exception_in_the_simulator_counts_as_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    def play(seed: int, theme: str) -> None:
        raise KeyError(seed)

    monkeypatch.setattr("tests.sim.pool.play", play)
    assert play_all(range(3, 5)).failures == {3: "raised KeyError(3)", 4: "raised KeyError(4)"}


def _tally_with_full_coverage() -> Tally:
    return Tally(COVERAGE_MIN_SCHEDULES, fault_counts=Counter(FAULTS), phase_counts=Counter(PHASES))


def test_missing_faults_are_reported_after_enough_schedules() -> None:
    tally = _tally_with_full_coverage()
    assert tally.missing() == []
    del tally.fault_counts["kill node"], tally.phase_counts["promotion"]
    assert tally.missing() == ["kill node", "while there was: promotion"]
    tally.schedules = COVERAGE_MIN_SCHEDULES - 1
    assert tally.missing() == []


def test_the_hash_covers_file_names_and_code(tmp_path: Path) -> None:
    (tmp_path / "a.py").write_text("1")
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub/b.py").write_text("2")
    hashes = [core_hash(tmp_path)]
    (tmp_path / "sub/b.py").write_text("3")
    hashes.append(core_hash(tmp_path))
    (tmp_path / "sub/b.py").rename(tmp_path / "sub/c.py")
    hashes.append(core_hash(tmp_path))
    assert len(set(hashes)) == 3
    (tmp_path / "notes.txt").write_text("x")
    (tmp_path / "sub/c.py").write_text('"""What it does."""\n3  # Why.\n')
    assert core_hash(tmp_path) == hashes[-1]


def test_totals_continue_from_the_stored_file(tmp_path: Path) -> None:
    path = tmp_path / "proof/tally.json"
    StoredTally(path, "one core").play(2, 1, lambda _: None, None)
    again = StoredTally(path, "one core")
    assert (again.first, again.next, again.tally.schedules) == (1, 3, 2)
    again.play(3, 1, lambda _: None, None)
    whole = StoredTally(path, "one core").tally
    assert json.loads(path.read_text())["seeds"] == [1, 3]
    alone = play_all(range(1, 4))
    alone.cpu_s = whole.cpu_s
    assert whole == alone
    other = StoredTally(path, "another core")
    assert (other.first, other.next, other.tally) == (4, 4, Tally())


def test_the_page_shows_the_totals_of_this_core_only(tmp_path: Path) -> None:
    path, page = tmp_path / "tally.json", tmp_path / "page.md"
    page.write_text("before\n<!-- simulation -->\nold\n<!-- end of simulation -->\nafter\n")
    proof = StoredTally(path)
    proof.tally = Tally(
        1200, acked=3400, failures={7: "S1"}, fault_counts=Counter({"kill node": 5600})
    )
    proof.save()
    report(page, path)
    text = page.read_text()
    assert "1,200 runs" in text and "5,600 faults" in text and "3,400 acknowledged" in text
    assert "1 run failed" in text
    assert "old" not in text and text.startswith("before") and text.endswith("after\n")
    path.write_text(path.read_text().replace(core_hash(), "another"))
    report(page, path)
    without_totals = page.read_text()
    assert "1,200" not in without_totals
    report(page, tmp_path / "missing.json")
    assert page.read_text() == without_totals


@pytest.mark.parametrize("text", ["", "{}", "[1]", '{"seeds": [1]}'])
def test_a_file_that_is_no_tally_is_refused(text: str, tmp_path: Path) -> None:
    path = tmp_path / "tally.json"
    path.write_text(text)
    with pytest.raises(Refused, match=r"tally\.json: not a tally"):
        StoredTally(path)
    assert path.read_text() == text


def test_totals_are_saved_on_interrupt(tmp_path: Path) -> None:
    path = tmp_path / "tally.json"
    command = [sys.executable, "-u", "-m", "tests.sim.cli", "nightly", "--jobs", "2"]
    command += ["--tally", str(path), "--keep", str(tmp_path)]
    env = {**os.environ, "PYTHONPATH": str(ROOT)}
    # Where the tests run in the background, SIGINT is ignored.
    command = ["env", "--default-signal=INT", *command]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=env, bufsize=0) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.read(1), "no progress was shown"
            process.send_signal(signal.SIGINT)
            told, _ = process.communicate(timeout=120)
        finally:
            process.kill()
    assert b"what was played is kept" in told
    found = json.loads(path.read_text())
    assert found["schedules"] >= CHUNK and found["core"] == core_hash()
    assert found["seeds"] == [1, found["schedules"]]


def test_the_step_does_not_import_migration_files() -> None:
    assert {path.name for path in CORE.glob("migration/[!_]*.py")} == MIGRATION_FILES
    for path in CORE.rglob("*.py"):
        assert path.name in MIGRATION_FILES or "core.migration" not in path.read_text(), path
