"""Checks the GitHub Actions workflows and their shell commands: `python -m tests.workflows`.

actionlint has no wheel on PyPI, so it comes from conda-forge.
"""

import shutil
import subprocess
import sys
from pathlib import Path

from tests import conda

_LINTERS = ("actionlint=1.7.12", "shellcheck=0.11.0")
_WORKFLOWS = Path(__file__).resolve().parents[1] / ".github/workflows"


def main() -> int:
    if not shutil.which("micromamba"):
        print("the workflows are not checked: put the program micromamba on PATH")
        return 0
    programs = conda.bin_dir(_LINTERS)
    command = (programs / "actionlint", "-shellcheck", programs / "shellcheck")
    return subprocess.run([*command, *sorted(_WORKFLOWS.iterdir())], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
