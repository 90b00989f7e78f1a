"""Tests the output and the exit codes of the command `pgregent-sim`."""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from tests.rigs import checkout
from tests.rigs.checkout import describe
from tests.rigs.sim import cli
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.pool import play_all
from tests.rigs.sim.schedule import play
from tests.rigs.sim.tally import COVERAGE_MIN_SCHEDULES, Tally
from tests.rigs.sim.tapefile import load, save

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _without_other_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    def in_this_process(seeds: range, *, theme: str, **_: Any) -> Iterator[Tally]:
        yield play_all(seeds, theme)

    monkeypatch.setattr(cli, "play_on_all_cores", in_this_process)
    monkeypatch.setattr(checkout, "describe", lambda: "commit abc")


def _call(*args: str) -> tuple[int, str]:
    found = CliRunner().invoke(cli.main, args, prog_name="pgregent-sim")
    assert found.exception is None or isinstance(found.exception, SystemExit)
    return found.exit_code, found.output


def test_a_failure_is_reported_and_shrunk(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(Chaos, "strike", lambda chaos, *_: chaos.cluster.checker.broken("S1: lost"))
    code, told = _call("run", "--seeds", "3", "--theme", "crashes", "--keep", str(tmp_path))
    assert code == 1 and "seed 3: S1: lost" in told and told.endswith("; 1 failed (seeds 3)\n")
    tape, shows = load(tmp_path / "seed-3.json")
    assert (tape.choices, shows) == ({}, "S1: lost")
    code, told = _call("replay", str(tmp_path / "seed-3.json"))
    assert code == 1 and shows in told


def test_the_last_line_has_the_seeds_the_commit_and_the_totals() -> None:
    code, told = _call("run", "--seeds", "2-3", "--theme", "crashes")
    *counts, last = told.splitlines()
    assert code == 0 and any(line.endswith(" normal operation") for line in counts)
    assert last.startswith('seeds 2-3 of the theme "crashes" on commit abc: 2 schedules, ')
    assert last.endswith("; 0 failed")


def test_an_interrupted_run_names_the_seeds_that_it_played(monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupted(seeds: range, **_: Any) -> Iterator[Tally]:
        yield Tally(5)
        raise KeyboardInterrupt

    monkeypatch.setattr(cli, "play_on_all_cores", interrupted)
    code, told = _call("run", "--seeds", "11-1000")
    assert code == 130 and told.splitlines()[-1].startswith("seeds 11-15 on commit abc")


def test_a_long_run_reports_its_progress(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cli, "play_on_all_cores", lambda seeds, **_: (Tally(5) for _ in seeds[::5]))
    result = CliRunner().invoke(cli.main, ["run", "--seeds", "1-600"])
    assert [line.split()[0] for line in result.stderr.splitlines()] == ["250", "500"]


@pytest.mark.needs("git")
def test_a_modified_checkout_is_not_taken_for_its_commit(tmp_path: Path) -> None:
    assert describe(tmp_path) == "an unknown commit"
    git = ["git", "-C", str(tmp_path), "-c", "user.name=n", "-c", "user.email=n@example.com"]
    subprocess.run([*git, "init", "-q"], check=True)
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "empty"], check=True)
    commit = (tmp_path / ".git/logs/HEAD").read_text().split()[1][:12]
    assert describe(tmp_path) == f"commit {commit} (unmodified)"
    (tmp_path / "new.py").touch()
    assert describe(tmp_path) == f"commit {commit} (modified)"


@pytest.mark.parametrize(
    ("schedules", "expected"), [(COVERAGE_MIN_SCHEDULES - 1, 0), (COVERAGE_MIN_SCHEDULES, 1)]
)
def test_a_fault_that_never_occurred_fails_a_large_batch(
    schedules: int, expected: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cli, "play_on_all_cores", lambda *_, **__: [Tally(schedules)])
    code, told = _call("run", "--seeds", f"1-{schedules}")
    assert (code, told.count("schedules: kill node\n")) == (expected, expected)


def test_the_trace_can_be_filtered_by_member() -> None:
    code, told = _call("replay", "3", "--who", "dcs")
    story = told.split("\n\n")[0].splitlines()
    assert code == 0 and story and {line.split()[1] for line in story} == {"dcs"}
    assert "acknowledged writes: all is well" in told
    everything = _call("replay", "3")[1]
    assert all(part in everything for part in (" n1 ", " ! ", "agent starts"))


def test_a_passing_run_is_not_shrunk(tmp_path: Path) -> None:
    outcome = play(3)
    assert not outcome.problem
    save(outcome.tape, tmp_path / "tape.json", "nothing")
    for what in ("3", str(tmp_path / "tape.json")):
        code, told = _call("shrink", what, "--keep", str(tmp_path / "kept"))
        assert code == 2 and "ends well" in told
    assert not (tmp_path / "kept").exists()


@pytest.mark.parametrize(
    ("args", "named"),
    [
        (("run", "--seeds", "5-1"), "'5-1' is neither a seed nor a range"),
        (("run", "--seeds", "all"), "'all' is neither"),
        (("run", "--theme", "rain"), "rain"),
        (("run", "--jobs", "0"), "--jobs"),
        (("replay", "/nowhere/tape.json"), "/nowhere/tape.json: cannot be read as a tape"),
        (("replay", "-1"), "-1"),
    ],
)
def test_invalid_input_is_rejected(args: tuple[str, ...], named: str) -> None:
    code, told = _call(*args)
    assert code == 2 and named in told
