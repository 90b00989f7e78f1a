"""Unpacks programs of Debian's unstable suite, or of another one, into the tests' cache, together
with the C library that they need. No installed package changes."""

import fcntl
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

from tests.rigs import conda

FRESH = timedelta(days=7)
"""A run that begins later downloads the packages again."""
_KEPT = 2 * FRESH
"""An older copy is deleted. Until then, a run that began with it may still use it."""
_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
_INSTALL_S = 600


def unpacked(
    name: str,
    packages: Sequence[str],
    bin_dir: str,
    further: Sequence[str],
    suites: Sequence[str] = ("sid", "experimental"),
) -> Path:
    """Return `bin_dir` in a recent copy of these packages. The `further` programs are moved into
    it. All paths are relative to the packages' root. Raises SubprocessError."""

    def unpack(root: Path) -> None:
        with tempfile.TemporaryDirectory() as folder:
            for package in _download(packages, suites, Path(folder)):
                _run("dpkg-deb", "--extract", package, root)
        (root / bin_dir).mkdir(exist_ok=True)
        for program in further:
            (root / program).rename(root / bin_dir / Path(program).name)
        _use_own_libraries(root, root / bin_dir)

    return recent_copy(conda.cache() / name, datetime.now(UTC).date(), unpack) / bin_dir


def recent_copy(copies: Path, today: date, make: Callable[[Path], None]) -> Path:
    """Return a complete copy in the folder `copies` that is fresh, after making it if necessary."""
    copies.mkdir(mode=0o755, exist_ok=True)
    with (copies / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for copy in sorted(copies.glob("????-??-??")):
            age = today - date.fromisoformat(copy.name)
            if age >= _KEPT or not (copy / ".installed").exists():
                shutil.rmtree(copy)
            elif age < FRESH:
                return copy
        copy = copies / today.isoformat()
        make(copy)
        (copy / ".installed").touch()
        return copy


def _download(packages: Sequence[str], suites: Sequence[str], folder: Path) -> list[Path]:
    """Let apt resolve the dependencies for a system on which nothing is installed. It takes from
    the experimental suite only what the unstable one lacks."""
    folder.chmod(0o755)  # As root, apt downloads as another user.
    mirror = _run("apt-get", "indextargets", "--format=$(REPO_URI)", "Label: Debian").split()[0]
    archives = ((f"{mirror.rstrip('/')}{'-security' * ('-security' in s)}", s) for s in suites)
    lines = (f"deb [signed-by={_KEYRING}] {archive} {one} main" for archive, one in archives)
    (folder / "sources.list").write_text("\n".join(lines) + "\n")
    for name in ("lists", "archives"):
        (folder / name / "partial").mkdir(parents=True)
    settings = {
        "Dir::Etc::SourceList": folder / "sources.list",
        "Dir::Etc::SourceParts": "/dev/null",
        "Dir::State": folder,
        "Dir::State::Status": "/dev/null",
        "Dir::Cache": folder,
        "Debug::NoLocking": "true",
    }
    apt = ("apt-get", "-qq", *(f"--option={name}={value}" for name, value in settings.items()))
    _run(*apt, "update")
    _run(*apt, "install", "--download-only", "--no-install-recommends", *packages)
    return sorted(folder.glob("archives/*.deb"))


def _use_own_libraries(root: Path, programs: Path) -> None:
    [loader] = root.glob("usr/lib/*-linux-gnu/ld-linux-*")
    for program in programs.iterdir():
        if program.read_bytes().startswith(b"\x7fELF"):
            # Unlike RUNPATH, RPATH also applies to the libraries' own libraries.
            search = ("--force-rpath", "--set-rpath", loader.parent)
            _run("patchelf", "--set-interpreter", loader, *search, program)


def _run(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True, timeout=_INSTALL_S)
