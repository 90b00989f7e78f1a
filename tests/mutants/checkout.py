"""Injects a mutant into a copy of the checkout, and runs its catcher there."""

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Generator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.mutants.mutant import Mutant

ROOT = Path(__file__).resolve().parents[2]
_OUTPUT = "catcher.txt"


@dataclass(frozen=True, slots=True)
class Copy:
    """One copy serves many mutants, and keeps the bytecode that their catchers compile."""

    folder: Path
    runner: subprocess.Popen[str]
    """The process of catch.py."""


@contextmanager
def copied_to(folder: Path) -> Generator[Copy]:
    being_written = shutil.ignore_patterns("*.pyc.*")
    for part in ("src", "tests"):
        shutil.copytree(ROOT / part, folder / part, ignore=being_written)
    shutil.copy(ROOT / "pyproject.toml", folder)
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join((str(folder / "src"), str(folder)))}
    for name in ("PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX", "PYTEST_ADDOPTS"):
        environment.pop(name, None)
    with subprocess.Popen(
        [sys.executable, "-m", "tests.mutants.catch", _OUTPUT],
        cwd=folder,
        env=environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as runner:
        try:
            yield Copy(folder, runner)
        finally:
            runner.communicate()


def why_not_caught(mutant: Mutant, copy: Copy) -> str:
    """Return "" if, with this bug, the catcher fails at the assertion that the catalogue names."""
    with _injected(mutant, copy.folder):
        output = _run(mutant.caught_by, copy)
    try:
        found = json.loads(output.splitlines()[-1])
    except IndexError, ValueError:
        return f"no result: {output}"
    if found["errors"]:
        return f"not an assertion: {found['errors'][0]}"
    if not found["said"]:
        return "no test failed"
    if mutant.says not in found["said"][0]:
        return f"expected {mutant.says!r} in the message, found: {found['said'][0]}"
    return ""


@contextmanager
def _injected(mutant: Mutant, folder: Path) -> Generator[None]:
    path = folder / "src" / "pgregent" / mutant.file
    original = path.read_text()
    _rewrite(path, mutant.applied_to(original))
    try:
        yield
    finally:
        _rewrite(path, original)


def _rewrite(path: Path, text: str) -> None:
    """Python would keep the bytecode after a change of the same size within the same second."""
    path.write_text(text)
    for compiled in (path.parent / "__pycache__").glob(f"{path.stem}.*"):
        compiled.unlink()


def _run(catcher: str, copy: Copy) -> str:
    requests, replies = copy.runner.stdin, copy.runner.stdout
    assert requests and replies
    output = copy.folder / _OUTPUT
    output.write_text("")
    print(catcher, file=requests, flush=True)
    pid = int(replies.readline())
    try:
        replies.readline()
    except BaseException:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGINT)  # The catcher then stops its servers.
        raise
    return output.read_text()
