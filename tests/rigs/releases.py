"""Extracts earlier releases from Git, so that members can run them beside the current code."""

import fcntl
import shutil
import subprocess
import sys
import tarfile
from io import BytesIO
from pathlib import Path

from tests.rigs import conda

FIRST = "e2f6530"
"""The first release: format 1 of the register, the state directory and cluster.json."""
RELEASES = {
    "0.1": "16854a1",
    "0.2": "7fdf951",
    "0.3": "f8e04bb4",
    "0.4": "dff01be7",
    "0.5": "00767c99",
    "0.6": "abccb271",
    "0.7": "c77320fb",
}
"""The commit of each earlier release."""
PREVIOUS = RELEASES["0.7"]
"""The release whose members run beside the current code."""
_ROOT = Path(__file__).resolve().parents[2]


def _archive(commit: str, folder: str = "src") -> bytes:
    """Return a tar archive of the commit's folder. Raise LookupError if Git lacks the commit."""
    command = ["git", "archive", "--format=tar", commit, folder]
    done = subprocess.run(command, cwd=_ROOT, capture_output=True, timeout=60, check=False)
    if done.returncode:
        reason = done.stderr.decode(errors="replace").strip()
        raise LookupError(f"no source of {commit} here (git fetch --unshallow): {reason}")
    return done.stdout


def history_problem() -> str:
    """Return why the first release cannot be extracted from this checkout, or "" if it can."""
    try:
        _archive(FIRST)
    except LookupError as error:
        return str(error)
    return ""


def source_of(commit: str) -> Path:
    """Return the commit's directory for PYTHONPATH, which nobody may change. It is in the tests'
    cache, so that Python compiles each release only once."""
    place = conda.cache() / f"source-{commit}"
    place.mkdir(exist_ok=True)
    with (place / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (done := place / ".installed").exists():
            extract_source(commit, place)
            done.touch()
    return place / "src"


def extract_source(commit: str, place: Path) -> Path:
    """Extract the commit's source into `place`, and return the directory for PYTHONPATH."""
    with tarfile.open(fileobj=BytesIO(_archive(commit))) as archive:
        archive.extractall(place)
    if not (place / "src/pgregent/member").exists():
        shutil.copy(Path(__file__).with_name("earlier_layout.py"), place / "src/sitecustomize.py")
    return place / "src"


def chart_of(commit: str, place: Path) -> Path:
    """Extract the commit's Helm chart into `place`, and return its directory."""
    with tarfile.open(fileobj=BytesIO(_archive(commit, "deploy/helm"))) as archive:
        archive.extractall(place)
    return place / "deploy/helm/pgregent"


def run_with(source: Path, program: str, given: bytes = b"") -> bytes:
    """Run Python code with `source` as its PYTHONPATH, and return its standard output."""
    done = subprocess.run(
        [sys.executable, "-P", "-c", program],
        env={"PYTHONPATH": str(source), "PATH": "/usr/bin:/bin", "LC_ALL": "C.UTF-8"},
        input=given,
        capture_output=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 0, done.stderr.decode(errors="replace")
    return done.stdout
