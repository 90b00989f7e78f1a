"""Tests that a command which is forked from a preloaded process behaves like a newly started one,
in everything that tests rely on."""

import signal
from pathlib import Path

import pytest

from tests.rigs import preloaded
from tests.rigs.cluster.command import COMMAND, Finished, clean_environment, run_command
from tests.rigs.cluster.processes import belonging_to
from tests.rigs.waiting import until

OTHER_RELEASE = """
import os, signal, sys

def main(prog_name):
    print(sys.argv[1:], os.getcwd(), os.environ["ADDED"], sys.stdin.read(), flush=True)
    if "wait" in sys.argv:
        signal.pause()
    print("unflushed", end="", file=sys.stderr)
    sys.exit(3)

if __name__ == "__main__":
    main("pgregent")
"""


@pytest.fixture(scope="module")
def variables(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    source = tmp_path_factory.mktemp("release")
    (cli := source / "pgregent" / "cli").mkdir(parents=True)
    for package in (cli, cli.parent):
        (package / "__init__.py").touch()
    (cli / "main.py").write_text(OTHER_RELEASE)
    return {"PYTHONPATH": str(source), "ADDED": "é"}


@pytest.fixture(autouse=True, params=["forked", "anew"])
def each_way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preloaded, "enabled", request.param == "forked")


def test_input_output_and_exit_code(variables: dict[str, str], tmp_path: Path) -> None:
    done = run_command(*COMMAND, "a b", cwd=tmp_path, typed="yes", **variables)
    assert done == Finished(3, f"['a b'] {tmp_path} é yes\n", "unflushed")


def test_it_is_found_and_signalled(variables: dict[str, str], tmp_path: Path) -> None:
    with (log := tmp_path / "log").open("wb") as output:
        command = [*COMMAND, "wait", str(tmp_path)]
        process = preloaded.start(command, clean_environment(**variables), output, cwd="/")
    until("its output", log.read_bytes)
    assert (process.poll(), belonging_to(tmp_path)) == (None, {process.pid})
    process.terminate()
    assert process.wait(30) == -signal.SIGTERM


@pytest.mark.needs("namespaces")
def test_it_sees_its_own_mounts(variables: dict[str, str], tmp_path: Path) -> None:
    (place := tmp_path / "place").mkdir()
    script = 'mount -t tmpfs none "$0" && mkdir "$0/mounted" && exec "$@"'
    with (log := tmp_path / "log").open("wb") as output:
        process = preloaded.start(
            [*COMMAND, "wait"],
            clean_environment(**variables),
            output,
            mounts=["unshare", "-m", "sh", "-c", script, str(place)],
        )
    until("its output", log.read_bytes)
    seen = Path(f"/proc/{process.pid}/root{place}")
    assert ([path.name for path in seen.iterdir()], [*place.iterdir()]) == (["mounted"], [])
    process.terminate()
    assert process.wait(30) == -signal.SIGTERM
