"""Builds the packages for this machine's architecture: `make deb` and `make rpm`. It needs no root.

Neither this machine's distribution nor its Python goes into them.
"""

import argparse
import hashlib
import platform
import re
import shutil
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from deploy import release
from deploy.packages import files
from deploy.packages.files import HERE, files_of
from deploy.packages.tree import GLIBC, run, write

_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
"""Debian's names for what `uname -m` prints."""
_TOOLS = {"deb": ("dpkg-deb", "dpkg"), "rpm": ("rpmbuild", "rpm (on RHEL, rpm-build)")}
"""The program that packs each format, and its package."""


def _filled(template: Path, values: Mapping[str, str]) -> str:
    """Return the file's text with `values` in place of each @NAME@."""
    return re.sub("@([A-Z]+)@", lambda found: values[found[1]], template.read_text())


def template_values(version: str, release_name: str) -> dict[str, str]:
    """Return what the templates of both formats need."""
    found = {
        "VERSION": version,
        "RELEASE": release_name,
        "GLIBC": ".".join(map(str, GLIBC)),
        "UNITS": " ".join(unit.name for unit in files.UNITS),
    }
    return found | {"FUNCTIONS": _filled(HERE / "functions.sh", found)}


def _finish(root: Path) -> None:
    write(root / "usr/share/doc" / root.name / "copyright", (release.ROOT / "LICENSE").read_text())
    run("chmod", "-R", "u=rwX,go=rX", root)


def _pack_deb(root: Path, values: Mapping[str, str], output: Path) -> Path:
    """Build the package that `root` is named after."""
    _finish(root)
    found = files_of(root)
    values = {**values, "SIZE": str(sum(path.stat().st_size for path in found) // 1024)}
    sums = (f"{hashlib.md5(f.read_bytes()).hexdigest()}  {f.relative_to(root)}\n" for f in found)
    write(root / "DEBIAN/md5sums", "".join(sums))
    if settings := files_of(root / "etc"):
        write(root / "DEBIAN/conffiles", "".join(f"/{f.relative_to(root)}\n" for f in settings))
    for template in (HERE / "deb" / root.name).iterdir():
        write(root / "DEBIAN" / template.name, _filled(template, values))
    (root / "DEBIAN").chmod(0o755)
    [architecture] = re.findall("(?m)^Architecture: (.*)", (root / "DEBIAN/control").read_text())
    file = output / f"{root.name}_{values['VERSION']}_{architecture}.deb"
    run("dpkg-deb", "--root-owner-group", "-Zzstd", "--build", root, file)
    return file


def build_debs(work: Path, program: Path, values: Mapping[str, str], output: Path) -> list[Path]:
    roots = work / "pgregent", work / "pgregent-patroni"
    files.stage(roots[0], program, "debian")
    files.stage_patroni_names(roots[1])
    values = {**values, "ARCHITECTURE": _ARCHITECTURES[platform.machine()]}
    return [_pack_deb(root, values, output) for root in roots]


def _rpm_files(root: Path) -> str:
    """Return the section %files. The package owns no folder that others use too."""
    lines = [f"/{files.HOME}", f"/{files.MANUAL}"]
    own = [root / files.HOME, root / files.MANUAL]
    for file in files_of(root):
        if not any(map(file.is_relative_to, own)):
            kind = "%config(noreplace) " if file.is_relative_to(root / "etc") else ""
            lines.append(f"{kind}/{file.relative_to(root)}")
    return "\n".join(lines)


def build_rpm(work: Path, program: Path, values: Mapping[str, str], output: Path) -> list[Path]:
    root, spec = work / "pgregent", work / "pgregent.spec"
    files.stage(root, program, "rpm")
    _finish(root)
    values = {name: value.replace("%", "%%") for name, value in values.items()}
    write(spec, _filled(HERE / "rpm/pgregent.spec", values | {"FILES": _rpm_files(root)}))
    folders = (f"--define=_topdir {work}", f"--define=_tmppath {work}", f"--buildroot={root}")
    run("rpmbuild", "--quiet", "-bb", *folders, f"--define=_dbpath {work}/database", spec)
    return [Path(shutil.copy(file, output)) for file in work.glob("RPMS/*/*.rpm")]


_BUILDERS = {"deb": build_debs, "rpm": build_rpm}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("formats", nargs="+", choices=_BUILDERS)
    parser.add_argument("--output", type=Path, default=release.ROOT / "dist")
    given = parser.parse_args()
    for tool, package in (_TOOLS[name] for name in given.formats):
        if not shutil.which(tool):
            print(f"error: the program {tool} is missing: install {package}", file=sys.stderr)
            sys.exit(2)
    given.output.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        program, version = Path(temporary, "program"), release.version()
        values = template_values(version, files.build_program(program, version))
        for name in given.formats:
            print(*_BUILDERS[name](Path(temporary, name), program, values, given.output), sep="\n")


if __name__ == "__main__":
    main()
