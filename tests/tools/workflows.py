"""Checks the GitHub Actions workflows and their shell commands.

actionlint has no wheel on PyPI, so it comes from conda-forge.
"""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.rigs import conda

_LINTERS = ("actionlint=1.7.12", "shellcheck=0.11.0")
_WORKFLOWS = Path(__file__).resolve().parents[2] / ".github/workflows"


def mistakes() -> Iterator[str]:
    if not shutil.which("micromamba"):
        print("the workflows are not checked: put the program micromamba on PATH")
        return
    programs = conda.bin_dir(_LINTERS)
    command = (programs / "actionlint", "-shellcheck", programs / "shellcheck")
    if subprocess.run([*command, *sorted(_WORKFLOWS.iterdir())], check=False).returncode:
        yield ".github/workflows: actionlint has reported the mistakes above"
