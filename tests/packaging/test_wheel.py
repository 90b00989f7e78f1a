"""Tests that the wheel contains the whole package, and runs with only its dependencies installed.
These are the newest that pyproject.toml allows; all other tests have its lower bounds."""

import os
import re
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy import release
from deploy.interpreter.fetch import fetch
from pgregent import __version__
from tests.rigs import timeouts
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import kill_postgres
from tests.rigs.cluster.trial import Trials
from tests.rigs.places import make_directory
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]
_INSTALL_S = 240.0

_IMPORT_ALL = """
import importlib, pkgutil, pgregent
for found in pkgutil.walk_packages(pgregent.__path__, "pgregent."):
    importlib.import_module(found.name)
print(pgregent.__file__)
"""


def run(*command: str | Path, timeout: float = LIMIT_S) -> subprocess.CompletedProcess[str]:
    """Run a command that knows nothing of this checkout."""
    kept = {k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "PGREGENT_"))}
    return subprocess.run(
        [*map(str, command)],
        cwd="/",
        env=kept | timeouts.environment(),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=timeout,
        check=False,
    )


def succeed(*command: str | Path, timeout: float = LIMIT_S) -> str:
    done = run(*command, timeout=timeout)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """That of `make wheel`."""
    folder = tmp_path_factory.mktemp("wheel")
    yield release.build_wheel(folder)
    shutil.rmtree(folder)


@pytest.fixture(scope="module")
def venv(wheel: Path) -> Path:
    """An environment with the wheel and what it asks for; the fixture `wheel` removes it."""
    folder = wheel.parent / "venv"
    succeed(sys.executable, "-m", "venv", "--without-pip", folder)
    pip = (sys.executable, "-m", "pip", "--python", folder / "bin" / "python", "install")
    succeed(*pip, "--quiet", "--no-compile", wheel, timeout=_INSTALL_S)
    return folder


def test_every_file_of_the_package_is_in_the_wheel(wheel: Path) -> None:
    source = ROOT / "src"
    files = (
        Path(parent, name)
        for parent, _, names in os.walk(source / "pgregent", followlinks=True)
        for name in names
    )
    expected = {str(f.relative_to(source)) for f in files if "__pycache__" not in f.parts}
    found = {name for name in zipfile.ZipFile(wheel).namelist() if name.startswith("pgregent/")}
    assert found == expected
    assert {"pgregent/py.typed", "pgregent/common/manual/files/docs/page.png"} <= found


def test_the_manual_is_installed(venv: Path) -> None:
    page = succeed(venv / "bin" / "python", "-I", "-m", "pgregent.common.manual", "troubleshooting")
    assert 'id="archiving-fails"' in page
    words = succeed(venv / "bin" / "pgregent", "dsn", "--help").split()
    [named] = (Path(word) for word in words if word.endswith(".md"))
    assert named.is_relative_to(venv) and named.is_file()


def test_the_command_runs(venv: Path) -> None:
    """`--help` loads every command."""
    command = venv / "bin" / "pgregent"
    versions = run(command, "--version")
    assert versions.stdout == f"pgregent, version {__version__}\n"
    named = re.findall(r"(?m)(Python|OpenSSL) \d+\.\d+\.\d+$", versions.stderr)
    assert named == ["Python", "OpenSSL", "OpenSSL", "OpenSSL"], versions.stderr
    text = succeed(command, "--help")
    names = [line.split()[0] for line in text.partition("Try:\n")[2].splitlines() if line]
    assert {"agent", "haproxy", "list", "up"} <= set(names), text


def test_every_module_finds_what_it_imports(venv: Path) -> None:
    place = succeed(venv / "bin" / "python", "-I", "-c", _IMPORT_ALL)
    assert place.startswith(str(venv)), "it has to be the installed one"


def test_a_file_is_checked(venv: Path) -> None:
    command = venv / "bin" / "pgregent"
    text = succeed(command, "config", "check", ROOT / "deploy/compose/postgres0.yml")
    assert "member postgresql0 of my_cluster" in text


def test_the_guard_runs_as_a_script(venv: Path) -> None:
    """Agents start it by its path, without the site's packages."""
    [script] = venv.glob("lib/python*/site-packages/pgregent/member/server/process/run_guard.py")
    done = run(venv / "bin" / "python", "-I", "-S", script)
    assert done.returncode == 2
    assert "guard: found no arguments" in done.stderr


@pytest.fixture
def place() -> Iterator[Path]:
    """For an environment, whose PostgreSQL the servers' user has to reach."""
    folder = make_directory("pgregent-test-")
    yield folder
    shutil.rmtree(folder)


@pytest.fixture(params=["wheel", "git"])
def origin(request: pytest.FixtureRequest) -> str:
    """What pip is given. From git, it takes the last commit."""
    if request.param == "wheel":
        return request.getfixturevalue("wheel").as_uri()
    return f"git+{ROOT.as_uri()}"


@pytest.mark.needs("git")
def test_an_installed_cluster_fails_over(origin: str, place: Path) -> None:
    """The packages' Python is built for an old C library, and so lacks some functions of `os`."""
    environment = place / "environment"
    succeed(fetch(place / "python"), "-m", "venv", environment)
    python, command = environment / "bin" / "python", environment / "bin" / "pgregent"
    pip = (python, "-m", "pip", "install", "--quiet", "--no-compile")
    succeed(*pip, f"pgregent[embedded,zookeeper] @ {origin}", timeout=_INSTALL_S)
    assert succeed(python, "-I", "-c", _IMPORT_ALL).startswith(str(environment))
    [bin_dir] = {p.resolve() for p in environment.glob("lib/*/site-packages/*/pginstall18/bin")}
    with Cluster(bin_dir, nodes=2, command=(str(command),)) as cluster:
        with Trials(cluster).trial() as trial:
            trial.wait_writes(kill_postgres(cluster, trial.primary))
            assert cluster.wait_healthy() != trial.primary
        assert trial.primary in succeed(command, "list", "-d", cluster.dir)
        assert cluster.stop() == 0
        for log in filter(Path.is_file, cluster.logs()):
            text = log.read_text(errors="replace")
            assert "Traceback" not in text, text
