"""Writes requirements.lock, and installs from it. It needs only Python and pip; `write` needs uv.

The file has pip's format, in sections: pip cannot install a part of a file and check its hashes.
"""

import argparse
import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
LOCK = ROOT / "requirements.lock"
_HEADER = (
    "# `make lock` writes this file from pyproject.toml, and deploy/lock.py installs from it.\n"
)
_ENTRY = re.compile(r"^\w.*\n(?: .*\n)*", re.MULTILINE)
_MARKER = re.compile(r"; [^\\]+")
_OPTIONAL = ("build", "docs")
"""The Debian package has `runtime` without `build`, and `make test` has `test` without `docs`."""


def wanted() -> dict[str, list[str]]:
    """Return what pyproject.toml requires of each section."""
    file = tomllib.loads((ROOT / "pyproject.toml").read_text())
    extras = file["project"]["optional-dependencies"]
    return {
        "build": file["build-system"]["requires"],
        "runtime": [*file["project"]["dependencies"], *extras["zookeeper"]],
        "docs": extras["docs"],
        "embedded": extras["embedded"],
        "test": extras["test"],
        "dev": [one for one in extras["dev"] if not one.startswith("pgregent[")],
    }


def sections() -> dict[str, str]:
    """Return the text of each section. It omits what earlier ones have, except `_OPTIONAL` ones."""
    _, *parts = re.split(r"^# \[(\w+)\]\n", LOCK.read_text(), flags=re.MULTILINE)
    return dict(zip(parts[::2], parts[1::2], strict=True))


def _run(*command: str | Path) -> None:
    if code := subprocess.run([sys.executable, "-m", *command], check=False).returncode:
        sys.exit(code)


def install(names: list[str], python: str | None, options: list[str]) -> None:
    """Some libraries have no wheel. The section `build`, which has to be installed first, builds
    them: pip's own build environment would take whichever setuptools is the newest."""
    pip = ("pip", *(("--python", python) if python else ()), "install", "--require-hashes")
    with tempfile.NamedTemporaryFile("w") as file:
        print(*(sections()[name] for name in names), file=file, sep="", flush=True)
        _run(*pip, "--no-build-isolation", "--use-pep517", "-r", file.name, *options)


def _resolve(requirements: list[str], folder: Path, *options: str | Path) -> str:
    """Versions that are locked already are preferred. Hashes are those of all platforms' files."""
    given, result = folder / "requirements.in", folder / "requirements.txt"
    given.write_text("\n".join(requirements))
    result.write_text(LOCK.read_text() if LOCK.exists() else "")
    uv = ("uv", "pip", "compile", "--quiet", "--system-certs", "--no-header", "--no-annotate")
    uv += ("--universal", "--python-version", "3.15", "--generate-hashes")
    _run(*uv, given, "--output-file", result, *options)
    return result.read_text()


def write(options: list[str]) -> None:
    """Choose the versions for all sections together, so that they fit into one environment."""
    text, required = _HEADER, wanted()
    with tempfile.TemporaryDirectory() as temporary:
        folder, versions = Path(temporary), Path(temporary, "versions.txt")
        everything = [one for section in required.values() for one in section]
        versions.write_text(_resolve(everything, folder, *options))
        earlier = set[str]()
        for name, requirements in required.items():
            entries = _ENTRY.findall(_resolve(requirements, folder, "--constraint", versions))
            added = (one for one in entries if not earlier & {one, _MARKER.sub("", one)})
            text += f"\n# [{name}]\n" + "".join(added)
            earlier.update(entries if name not in _OPTIONAL else ())
    LOCK.write_text(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("write", help="other options are passed to `uv pip compile`")
    command = commands.add_parser("install", help="other options are passed to `pip install`")
    command.add_argument("section", nargs="+", choices=sections() if LOCK.exists() else ())
    command.add_argument("--python", help="the interpreter to install for; default: this one")
    given, options = parser.parse_known_args()
    if given.command == "write":
        write(options)
    else:
        install(given.section, given.python, options)


if __name__ == "__main__":
    main()
