"""`make test-all` and `make test-changed` run what is left, in a small checkout of their own."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.rigs.checkout import ROOT
from tests.rigs.suites import times
from tests.rigs.waiting import until
from tests.tools import small_project

pytestmark = pytest.mark.slow

_COMMAND = (sys.executable, "-m", "tests.rigs.suites.run", "-pno:cacheprovider")
_HEAD = """
import pytest, time
from pathlib import Path

@pytest.fixture(autouse=True)
def _noted(request):
    with open("ran", "a") as file:
        print(request.node.name.removeprefix("test_"), file=file)
"""


class Project:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.output = ""
        self._environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_ADDOPTS": ""}
        small_project.configure(root)
        self.write("src/pgregent/operations/backups/take.py", "")
        self.write("src/pgregent/operations/doctor/report.py", "")
        self.write_tests("operations/backups/test_take.py", "def test_take(): pass")
        self.write_tests("operations/doctor/test_report.py", "def test_report(): pass")

    def write(self, name: str, text: str) -> None:
        small_project.write(self.root, {name: text})

    def write_tests(self, name: str, *tests: str) -> None:
        self.write(f"tests/{name}", "\n".join([_HEAD, *tests]))

    def start(self, *options: str) -> subprocess.Popen[str]:
        self.write("ran", "")
        return subprocess.Popen(
            [*_COMMAND, *options],
            cwd=self.root,
            env=self._environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def ran(self) -> list[str]:
        return (self.root / "ran").read_text().split()

    def run(self, *options: str, code: int = 0) -> list[str]:
        """Return the tests that have run. With -n0, one process runs them, in a known order."""
        with self.start(*options, "-n0") as process:
            self.output = process.communicate()[0]
        assert process.returncode == code, self.output
        return self.ran()


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


def test_a_pass_counts_until_the_source_changes(project: Project) -> None:
    assert sorted(project.run()) == ["report", "take"]
    assert project.run() == []
    project.write("src/pgregent/operations/doctor/report.py", "changed = True")
    assert project.run("--changed") == ["report"]
    assert project.run() == ["take"]
    assert sorted(project.run("--again")) == ["report", "take"]
    assert sorted(project.run("--no-preload")) == ["report", "take"]


def test_a_test_runs_with_one_store_unless_all_are_asked_for(project: Project) -> None:
    marks = ("slow", "rotates('store')", "parametrize('store', 'ab')", "parametrize('n', '12')")
    decorators = (f"@pytest.mark.{mark}" for mark in marks)
    project.write_tests("entry/gate/test_gate.py", *decorators, "def test_gate(store, n): pass")
    assert sorted(project.run("--suite=gate")) == ["gate[1-a]", "gate[2-b]"]
    assert sorted(project.run("--suite=gate", "--full")) == ["gate[1-b]", "gate[2-a]"]


def test_each_function_runs_but_wider_cases_only_if_all_are_asked_for(project: Project) -> None:
    wider = "pytest.param(1, marks=pytest.mark.exhaustive)"
    project.write_tests(
        "entry/gate/test_gate.py",
        f"@pytest.mark.parametrize('n', [{wider}, 2, 3])\ndef test_some(n): pass",
        "@pytest.mark.exhaustive\n@pytest.mark.parametrize('n', '12')\ndef test_all(n): pass",
    )
    assert project.run("--suite=gate") == ["some[2]", "some[3]", "all[1]"]
    assert project.run("--suite=gate", "--full") == ["some[1]", "all[2]"]


def test_a_failure_is_shown_before_the_run_ends(project: Project) -> None:
    project.write_tests(
        "setup/up/test_up.py",
        "def test_fails(): raise ValueError(6 * 7)",
        "def test_long():\n    while not Path('go').exists(): time.sleep(0.01)",
    )
    with project.start("--suite=up", "--timeout=60") as process:
        assert process.stdout
        assert any("ValueError: 42" in line for line in process.stdout)
        project.write("go", "")
        assert "1 failed, 1 passed" in process.stdout.read()


def test_a_failure_with_another_store_is_not_forgotten(project: Project) -> None:
    marks = ("slow", "rotates('store')", "parametrize('store', 'ab')")
    test = "def test_gate(store): assert store == 'a'"
    project.write_tests(
        "entry/gate/test_gate.py", *(f"@pytest.mark.{mark}" for mark in marks), test
    )
    project.run("--suite=gate", "--full", code=1)
    assert project.run("--suite=gate", code=1) == ["gate[a]", "gate[b]"]


@pytest.mark.needs("root")
def test_the_saved_cpu_time_includes_a_server_that_has_left_its_parent(project: Project) -> None:
    work = "import os, time\nif not os.fork():\n  while time.process_time() < 0.5: pass"
    start = f"subprocess.run([sys.executable, '-c', {work!r}], capture_output=True)"
    project.write_tests(
        "entry/gate/test_gate.py", "import subprocess, sys", f"def test_gate(): {start}"
    )
    project.run("--save-times")
    saved = times.read(project.root)
    assert saved["tests/entry/gate/test_gate.py"].cpu_seconds >= 0.5
    assert saved["tests/operations/doctor/test_report.py"].cpu_seconds < 0.5
    assert project.run() == []


def test_a_file_with_a_failure_is_repeated_whole(project: Project) -> None:
    project.write_tests(
        "entry/gate/test_gate.py",
        "def test_first(): pass",
        "@pytest.fixture\ndef leaks():\n    yield\n    assert Path('repaired').exists()",
        "def test_second(leaks): pass",
    )
    project.run(code=1)
    project.write("repaired", "")
    assert project.run() == ["first", "second"]


def test_an_interrupted_run_continues_where_it_was(project: Project) -> None:
    project.write_tests(
        "setup/up/test_up.py",
        "def test_short(): pass",
        "def test_long():\n    while not Path('go').exists(): time.sleep(0.01)",
    )
    with project.start("--suite=up") as process:
        try:
            until("the long test", lambda: "long" in project.ran())
        finally:
            process.send_signal(signal.SIGTERM)
        output = process.communicate()[0]
    assert (process.returncode, "Left to run: 1 test in 1 file" in output) == (130, True), output
    project.write("go", "")
    assert project.run("--suite=up") == ["long"]


@pytest.mark.needs("git")
def test_a_new_checkout_runs_what_has_changed_since_a_commit(project: Project) -> None:
    git = ("git", "-C", project.root, "-c", "user.name=test", "-c", "user.email=test@localhost")
    for command in ("init -q", "add .", "commit -qm first"):
        subprocess.run([*git, *command.split()], check=True)
    project.write("src/pgregent/operations/backups/new.py", "")
    project.write("src/pgregent/common/ports/new.py", "")
    assert project.run("--changed", "--since=HEAD") == ["take"]
    assert "ports has changed" in project.output
    assert project.run("--changed", "--since=nothing", code=2) == []
