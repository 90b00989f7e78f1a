"""Builds a release's files into dist/, for the Makefile's targets of the same names.
deploy/packages builds the Debian packages and the RPM.
"""

import argparse
import gzip
import hashlib
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
CHART = "deploy/helm/pgregent"
VERSION_FILE = "src/pgregent/__init__.py"
CHECKSUMS = "SHA256SUMS"
_REMEDIES = {
    "docker": "install Docker, for example Debian's package docker.io",
    "helm": "put Helm on PATH, for example from conda-forge's package kubernetes-helm",
}


class Failed(Exception):
    """Its text has the cause and the remedy."""


def _run(*command: str | Path) -> None:
    if code := subprocess.run(command, check=False).returncode:
        raise Failed(f"`{' '.join(map(str, command))}` ended with exit code {code}: see above")


def _require(program: str) -> None:
    if not shutil.which(program):
        raise Failed(f"the program {program} is not installed: {_REMEDIES[program]}")


def _first(pattern: str, file: Path) -> str:
    found = re.search(pattern, file.read_text(encoding="utf-8"), re.MULTILINE)
    return found[1] if found else ""


def version(root: Path = ROOT) -> str:
    return _first('^__version__ = "(.*)"', root / VERSION_FILE)


def check_version(tag: str | None, root: Path = ROOT) -> None:
    """Raise Failed unless the chart, the changelog and any tag name the package's version."""
    wanted = version(root)
    differences: list[str] = []
    if tag is not None and tag != f"v{wanted}":
        differences.append(f'the tag is "{tag}" instead of "v{wanted}"')
    for key in ("version", "appVersion"):
        if (found := _first(f"^{key}: (.*)", root / CHART / "Chart.yaml")) != wanted:
            differences.append(f'{key} in {CHART}/Chart.yaml is "{found}"')
    heading = _first("^## (.*)", root / "CHANGELOG.md")
    if not re.fullmatch(rf"{re.escape(wanted)} \(\d{{4}}-\d\d-\d\d\)", heading):
        differences.append(
            f'CHANGELOG.md begins with "{heading}" instead of "{wanted} (YYYY-MM-DD)"'
        )
    if differences:
        raise Failed(
            f"{VERSION_FILE} has the version {wanted}, but {', and '.join(differences)}: "
            "make them agree"
        )


def build_wheel(output: Path) -> Path:
    """Build from a copy, because setuptools would take up what an older build has left in the
    checkout. This Python needs the lock file's section `build`."""
    with tempfile.TemporaryDirectory() as source:
        for file in (ROOT / "pyproject.toml", ROOT / "LICENSE", *ROOT.glob("*.md")):
            shutil.copy(file, source)
        ignored = shutil.ignore_patterns("__pycache__", "*.egg-info")
        for name in ("src", "docs", "deploy"):
            shutil.copytree(ROOT / name, Path(source, name), ignore=ignored, symlinks=True)
        options = ("--quiet", "--disable-pip-version-check", "--no-deps", "--no-build-isolation")
        _run(sys.executable, "-m", "pip", "wheel", *options, "--wheel-dir", output, source)
    return output / f"pgregent-{version()}-py3-none-any.whl"


def build_image(output: Path, base: str, majors: list[str]) -> Path:
    """Build the image localhost/pgregent:VERSION, and save it for `docker load`."""
    _require("docker")
    ask = ("docker", "version", "--format", "{{.Server.Arch}}")
    engine = subprocess.run(ask, capture_output=True, text=True, check=False)
    if engine.returncode:
        why = " ".join(engine.stderr.split())
        raise Failed(f"could not reach Docker's engine: start it, or get access to it ({why})")
    image = f"localhost/pgregent:{version()}"
    arguments = ("--build-arg", f"BASE={base}", "--build-arg", f"VERSIONS={' '.join(majors)}")
    _run("docker", "build", "-f", ROOT / "deploy/compose/Dockerfile", *arguments, "-t", image, ROOT)

    variant = f"postgresql{'-'.join(majors)}-{engine.stdout.strip()}"
    archive = output / f"pgregent-image-{version()}-{variant}.tar.gz"
    output.mkdir(parents=True, exist_ok=True)
    # An interrupted run must leave no partial archive under the final name.
    with tempfile.TemporaryDirectory(dir=output) as folder:
        saved, packed = Path(folder, "image.tar"), Path(folder, "image.tar.gz")
        _run("docker", "save", "--output", saved, image)
        with saved.open("rb") as source, gzip.open(packed, "wb", compresslevel=6) as target:
            shutil.copyfileobj(source, target)
        return packed.replace(archive)


def build_chart(output: Path) -> Path:
    _require("helm")
    _run("helm", "package", ROOT / CHART, "--destination", output)
    return output / f"pgregent-{_first('^version: (.*)', ROOT / CHART / 'Chart.yaml')}.tgz"


def pack_site(output: Path) -> Path:
    """Pack what `make docs` has built."""
    if not (site := output / "site").is_dir():
        raise Failed(f"{site} does not exist: run `make docs`")
    name = f"pgregent-manual-{version()}"
    with tarfile.open(file := output / f"{name}.tar.gz", "w:gz") as archive:
        archive.add(site, name, filter=_owned_by_root)
    return file


def _owned_by_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    return entry


def write_checksums(output: Path) -> Path:
    """List this version's files for `sha256sum --check`. Those of other versions are left out."""
    pattern = re.compile(rf"[-_]{re.escape(version())}[-_.]")
    lines: list[str] = []
    for path in sorted(output.glob("pgregent*")):
        if path.is_file() and pattern.search(path.name):
            with path.open("rb") as file:
                lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {path.name}\n")
    if not lines:
        raise Failed(f"{output} has no file of version {version()}: run `make release`")
    (output / CHECKSUMS).write_text("".join(lines))
    return output / CHECKSUMS


_BUILDERS = {
    "wheel": build_wheel,
    "chart": build_chart,
    "docs-archive": pack_site,
    "checksums": write_checksums,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--output", type=Path, default=ROOT / "dist")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("check-version").add_argument("--tag")
    image = commands.add_parser("image")
    image.add_argument("--base", required=True, help="the Dockerfile's BASE")
    image.add_argument("--versions", required=True, nargs="+", help="the Dockerfile's VERSIONS")
    for name in _BUILDERS:
        commands.add_parser(name)
    given = parser.parse_args()
    try:
        if given.command == "check-version":
            check_version(given.tag)
        elif given.command == "image":
            print(build_image(given.output, given.base, given.versions))
        else:
            print(_BUILDERS[given.command](given.output))
    except Failed as error:
        parser.exit(2, f"error: {error}\n")


if __name__ == "__main__":
    main()
