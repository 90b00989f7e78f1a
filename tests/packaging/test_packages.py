"""Tests the contents of the Debian package and the RPM. The area `hosts` installs them."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from deploy.packages.files import HOME, files_of
from deploy.packages.tree import INTERPRETER
from deploy.release import ROOT

pytestmark = [pytest.mark.needs("rpm"), pytest.mark.timeout(900)]

RHEL_9_GLIBC = (2, 34)
# Each is in glibc or in GCC's libraries, which the packages require.
_OF_THE_SYSTEM = re.compile(r"ld-linux.*|lib(c|dl|m|pthread|resolv|rt|util|gcc_s|stdc\+\+)\.so\.\d")
_REPORT = """
import datetime, site, ssl, zoneinfo
print(datetime.datetime(2030, 1, 1, tzinfo=zoneinfo.ZoneInfo("Asia/Tokyo")).utcoffset())
print(*zoneinfo.TZPATH[:1], ssl.get_default_verify_paths().capath, site.ENABLE_USER_SITE)
"""


def output(*command: str | Path, cwd: Path = ROOT) -> str:
    return subprocess.check_output(command, text=True, cwd=cwd)


@pytest.fixture(scope="module")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("dist")
    output(sys.executable, "-m", "deploy.packages.build", "deb", "rpm", "--output", folder)
    output("dpkg-deb", "--extract", *folder.glob("pgregent_*.deb"), folder / "root")
    return folder


@pytest.fixture(scope="module")
def program(dist: Path) -> Path:
    return dist / "root" / HOME / "package"


@pytest.fixture(scope="module")
def binaries(program: Path) -> dict[Path, str]:
    """Return what each program and library needs, in the words of readelf."""
    found = [file for file in files_of(program) if file.read_bytes().startswith(b"\x7fELF")]
    assert program / INTERPRETER in found
    return {file: output("readelf", "--dynamic", "--version-info", file) for file in found}


def test_no_binary_needs_a_newer_glibc_than_rhel_9_has(binaries: dict[Path, str]) -> None:
    needed = {
        (file.name, (int(major), int(minor)))
        for file, said in binaries.items()
        for major, minor in re.findall(r"Name: GLIBC_(\d+)\.(\d+)", said)
    }
    assert needed
    assert [(name, version) for name, version in needed if version > RHEL_9_GLIBC] == []
    # glibc 2.36 introduced this format of relocations.
    assert [file for file, said in binaries.items() if "GLIBC_ABI_DT_RELR" in said] == []


def test_all_other_libraries_are_in_the_package(program: Path, binaries: dict[Path, str]) -> None:
    shipped = {file.name for file in program.rglob("*.so*")}
    needed = set(re.findall(r"Shared library: \[(.*)\]", "".join(binaries.values())))
    assert needed & shipped
    assert [name for name in needed - shipped if not _OF_THE_SYSTEM.fullmatch(name)] == []


def test_the_interpreter_has_the_systems_cas_and_time_zones(program: Path) -> None:
    said = subprocess.check_output([program / INTERPRETER, "-c", _REPORT], env={}, text=True)
    assert said.split() == ["9:00:00", "/usr/share/zoneinfo", "/etc/ssl/certs", "False"]


def test_other_programs_do_not_see_the_interpreter(dist: Path, program: Path) -> None:
    """The agent's scripts have `bin` on their PATH."""
    assert {file.name for file in (program / "bin").iterdir()} == {"pgregent", "python-pgregent"}
    [rpm] = dist.glob("*.rpm")
    provided = output("rpm", "--query", "--package", "--provides", rpm).splitlines()
    assert {re.split("[ (]", line)[0] for line in provided} == {"pgregent"}
    required = output("rpm", "--query", "--package", "--requires", rpm)
    required += output("dpkg-deb", "--field", *dist.glob("pgregent_*.deb"), "Depends")
    assert not re.search(r"python|\.so\b", required)


def test_both_packages_have_the_same_files(dist: Path) -> None:
    root = dist / "root"
    listed = output("rpm", "--query", "--package", "--list", *dist.glob("*.rpm")).splitlines()
    in_deb = {f"/{file.relative_to(root)}" for file in root.rglob("*") if not file.is_dir()}
    in_rpm = {name for name in listed if not (root / name[1:]).is_dir()}
    assert {Path(name).name for name in in_deb ^ in_rpm} == {"_pgregent"}, "only zsh's folder"
