"""The planted bugs are valid Python, and the measurement tells the caught ones from the others."""

import shutil
from pathlib import Path

import pytest

from tests.rigs.checkout import ROOT
from tests.rigs.planting.bugs import bugs_in
from tests.rigs.planting.measure import Measurement, measure
from tests.rigs.planting.survey import Surveyed
from tests.rigs.planting.trial import choose
from tests.tools import small_project


def planted(source: str) -> set[str]:
    return {bug.applied_to(source.encode()).decode() for bug in bugs_in("a.py", source.encode())}


def test_conditions_boundaries_and_calls_are_changed() -> None:
    assert planted("if 'é' < b: stop()") == {
        "if (True): stop()",
        "if (False): stop()",
        "if ('é' <= b): stop()",
        "if 'é' < b: pass",
    }


def test_wording_is_left_alone() -> None:
    source = "@cache(typed=True)\ndef a():\n  log.info(b == c)\n  return f'{not b}' + 'text'"
    assert planted(source) == set()


def test_the_quickest_tests_that_fit_are_chosen() -> None:
    def test(name: str, seconds: float, setup: float = 0.0) -> Surveyed:
        return Surveyed(test=name, seconds=seconds, setup=setup, reached={})

    tests = [test("a::1", 100), test("b::1", 2, 50), test("b::2", 1, 50), test("c::1", 10)]
    assert [one.test for one in choose(tests, 120)] == ["c::1", "b::2", "b::1"]


_SOURCE = """
    import os

    def is_full(used):
        return used >= 90

    def is_old(days):
        return days > 7

    def is_late(seconds):
        return seconds > 60

    def in_an_agent(name):
        os.write(1, name.encode())
"""
_TESTS = """
    import subprocess, sys, pytest
    from pgregent.entry.gate.rules import is_full, is_old

    def test_boundary(): assert (is_full(89), is_full(90)) == (False, True)

    def test_no_boundary(): assert is_old(30)

    def test_always_fails(): assert not is_old(30)

    @pytest.mark.slow
    def test_killed_agent():
        script = "from pgregent.entry.gate.rules import *; in_an_agent('n1')"
        script += "; os.kill(os.getpid(), 9)"
        assert subprocess.run([sys.executable, "-c", script], stdout=-1).stdout == b"n1"
"""


@pytest.mark.slow
def test_the_survivors_are_the_bugs_that_no_passing_test_notices(tmp_path: Path) -> None:
    for part in ("src", "tests/rigs", "tests/mutants"):
        shutil.copytree(ROOT / part, tmp_path / part, ignore=shutil.ignore_patterns("*.pyc.*"))
    small_project.configure(tmp_path)
    files = {"src/pgregent/entry/gate/rules.py": _SOURCE, "tests/entry/gate/test_rules.py": _TESTS}
    small_project.write(tmp_path, files)
    what = Measurement(
        root=tmp_path,
        targets=["entry/gate/rules.py"],
        packages=["entry/gate"],
        test_files=["tests/entry/gate/test_rules.py"],
        seed=1,
        count=10,
        limit=120,
        only_quick=False,
        jobs=1,
    )
    found = {
        result.bug.old: (result.caught_by.partition("::")[2], result.reaching)
        for result in measure(what, print)
    }
    assert found == {
        "used >= 90": ("test_boundary", 1),
        "days > 7": ("", 1),
        "seconds > 60": ("", 0),
        "os.write(1, name.encode())": ("test_killed_agent", 1),
    }
