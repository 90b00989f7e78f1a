"""Builds the folder that the Debian package, the RPM and the image carry: pgregent, its libraries
and its interpreter. The image takes the two steps as two layers. This Python needs pip.
"""

import argparse
import os
import platform
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from deploy import lock
from deploy.interpreter.fetch import fetch

GLIBC = (2, 34)
"""The oldest C library that the folder runs with: that of RHEL 9."""
INTERPRETER = "bin/python-pgregent"
"""`bin` is on the PATH of the agent's scripts, whose `python3` must stay the system's. The name
begins with "python" because the packages' scripts, also those of 0.7, look for that in command
lines before they delete a release."""
PATRONI_NAMES = ("patroni", "patronictl")
_COMMANDS = {"bin/pgregent": "main"} | {
    f"libexec/{name}": f"patroni_names.{name}" for name in PATRONI_NAMES
}
_WITHOUT_WHEEL = "pure-sasl"
"""It is pure Python. Nothing may be compiled here, or it would need this machine's libraries."""
_UNUSED = ("ensurepip", "venv", "site-packages/bin")


def run(*command: str | Path, **variables: str) -> str:
    """Return a command's output. Exits if it fails."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    done = subprocess.run(
        command, env=kept | variables, stdout=subprocess.PIPE, text=True, check=False
    )
    if done.returncode:
        sys.exit(f"{done.stdout}{' '.join(map(str, command))}: exit code {done.returncode}")
    return done.stdout


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755 if text.startswith("#!") else 0o644)


def _site(folder: Path) -> Path:
    [site] = folder.glob("lib/python3.??/site-packages")
    return site


def _compile(folder: Path, modules: Path) -> None:
    """Agents cannot write there, and compiling would take seconds of the time that a restart
    has."""
    options = ("-q", "-f", "-j0", "--invalidation-mode=unchecked-hash", "-s", folder)
    run(folder / INTERPRETER, "-IB", "-m", "compileall", *options, modules)


def _portable_wheels() -> list[str]:
    """Return pip's options that choose wheels for GLIBC, whatever this machine has."""
    major, newest = GLIBC
    tags = ["manylinux2014", *(f"manylinux_{major}_{minor}" for minor in range(newest, 16, -1))]
    options = ["--no-deps", "--only-binary=:all:", f"--no-binary={_WITHOUT_WHEEL}"]
    return options + [f"--platform={tag}_{platform.machine()}" for tag in tags]


def add_libraries(folder: Path) -> None:
    """Create `folder` with the interpreter and the libraries of the lock file."""
    python = folder / INTERPRETER
    fetch(folder).resolve().rename(python)
    for link in set(python.parent.iterdir()) - {python}:
        link.unlink()
    # It keeps out the libraries in a user's home directory.
    write(folder / "pyvenv.cfg", "include-system-site-packages = false\n")

    site = _site(folder)
    install = (sys.executable, lock.__file__, "install", "--python", python)
    options = ("--quiet", "--no-compile", "--root-user-action=ignore", "--no-warn-conflicts")
    _compile(folder, site.parent)
    with tempfile.TemporaryDirectory() as tools:
        run(*install, "build", *options, "--target", tools)
        run(*install, "runtime", *options, *_portable_wheels(), "--target", site, PYTHONPATH=tools)
    for name in _UNUSED:
        shutil.rmtree(site.parent / name, ignore_errors=True)
    _compile(folder, site)


def add_source(folder: Path) -> None:
    package = _site(folder) / "pgregent"
    ignored = shutil.ignore_patterns("__pycache__")
    shutil.copytree(lock.ROOT / "src/pgregent", package, ignore=ignored)
    _compile(folder, package)


def add_commands(folder: Path, home: Path) -> None:
    """`home` is the path from which the folder will run."""
    for name, module in _COMMANDS.items():
        start = f"from pgregent.cli.{module} import main\n\nraise SystemExit(main())\n"
        write(folder / name, f"#!{home / INTERPRETER} -I\n{start}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("step", choices=("libraries", "program"))
    parser.add_argument("folder", type=Path)
    parser.add_argument("--home", type=Path, help="where it will run; default: FOLDER")
    given = parser.parse_args()
    folder = given.folder.absolute()
    if given.step == "libraries":
        add_libraries(folder)
    else:
        add_source(folder)
        add_commands(folder, given.home or folder)


if __name__ == "__main__":
    main()
