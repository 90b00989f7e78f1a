"""Installs a version of PostgreSQL that only Debian's unstable or experimental suite has so far.

The packages are unpacked into the tests' cache, together with the C library that they need. No
installed package changes. `python -m tests.rigs.postgresql.prerelease` prints the bin directory.
It also has a pgBackRest that knows this version.
"""

import fcntl
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.rigs import conda

MAJOR = 19
_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
_INSTALL_S = 600


def bin_dir() -> Path:
    """The test needs "prerelease"."""
    root = conda.cache() / f"prerelease-{MAJOR}"
    programs = root / f"usr/lib/postgresql/{MAJOR}/bin"
    with root.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (done := root / ".installed").exists():
            shutil.rmtree(root, ignore_errors=True)
            with tempfile.TemporaryDirectory() as folder:
                for package in _download(Path(folder)):
                    _run("dpkg-deb", "--extract", package, root)
            (root / "usr/bin/pgbackrest").rename(programs / "pgbackrest")
            _use_own_libraries(root, programs)
            done.touch()
    return programs


def _download(folder: Path) -> list[Path]:
    """Let apt resolve the dependencies for a system on which nothing is installed."""
    folder.chmod(0o755)  # As root, apt downloads as another user.
    mirror = _run("apt-get", "indextargets", "--format=$(REPO_URI)", "Label: Debian").split()[0]
    lines = (f"deb [signed-by={_KEYRING}] {mirror} {one} main" for one in ("sid", "experimental"))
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
    wanted = (f"postgresql-{MAJOR}", f"postgresql-client-{MAJOR}", f"libpq5={MAJOR}*")
    _run(*apt, "install", "--download-only", "--no-install-recommends", *wanted, "pgbackrest")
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


if __name__ == "__main__":
    print(bin_dir())
