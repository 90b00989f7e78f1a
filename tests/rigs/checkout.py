"""Names the code that a long run has tested, so that a release can quote its result."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def describe(root: Path = ROOT) -> str:
    """Return the checkout's commit, and whether its files differ from that."""
    try:
        commit = _git(root, "rev-parse", "--short=12", "HEAD")
        changes = _git(root, "status", "--porcelain")
    except OSError, subprocess.CalledProcessError:
        return "an unknown commit"
    return f"commit {commit} ({'modified' if changes else 'unmodified'})"


def _git(root: Path, *arguments: str) -> str:
    command = ["git", "--no-optional-locks", *arguments]
    return subprocess.check_output(command, cwd=root, text=True, stderr=subprocess.DEVNULL).strip()
