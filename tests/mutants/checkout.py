"""Injects a mutant into a copy of the checkout, and runs its catcher there."""

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from tests.mutants.mutant import Mutant

ROOT = Path(__file__).resolve().parents[2]


def copy_to(copy: Path) -> None:
    """One copy serves many mutants, and keeps the bytecode that their catchers compile."""
    being_written = shutil.ignore_patterns("*.pyc.*")
    for part in ("src", "tests"):
        shutil.copytree(ROOT / part, copy / part, ignore=being_written)
    shutil.copy(ROOT / "pyproject.toml", copy)


def why_not_caught(mutant: Mutant, copy: Path) -> str:
    """Return "" if, with this bug, the catcher fails at the assertion that the catalogue names."""
    with _injected(mutant, copy):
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
def _injected(mutant: Mutant, copy: Path) -> Generator[None]:
    path = copy / "src" / "pgregent" / mutant.file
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


def _run(catcher: str, copy: Path) -> str:
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join((str(copy / "src"), str(copy)))}
    for name in ("PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX", "PYTEST_ADDOPTS"):
        environment.pop(name, None)
    with subprocess.Popen(
        [sys.executable, "-m", "tests.mutants.catch", catcher],
        cwd=copy,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        try:
            return process.communicate()[0]
        finally:
            if process.poll() is None:
                process.send_signal(signal.SIGINT)  # The catcher then stops its servers.
                process.communicate()
