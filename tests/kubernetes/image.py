"""Builds an image like that of deploy/compose/Dockerfile in seconds, from the working tree and this
machine's Python, PostgreSQL and pgBackRest."""

import compileall
import hashlib
import io
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement

import pgregent
from tests.kubernetes.files import REPOSITORY, TAG
from tests.rigs import timeouts
from tests.rigs.cluster import servers

_DOCKERFILE = Path(__file__).parents[2] / "deploy/compose/Dockerfile"
_VENV = Path("/opt/pgregent-venv")
_PACKAGES = _VENV / "lib" / f"python{sysconfig.get_python_version()}" / "site-packages"
_PROGRAMS = (
    *("cat", "cp", "env", "grep", "ln", "ls", "mkdir", "mv", "rm", "sleep", "tail", "true"),
    *("openssl", "pgbackrest"),
)
_MODULES = ("amcheck.so", "dict_snowball.so", "libpqwalreceiver.so", "plpgsql.so")
_UNUSED = re.compile(r"/(site-packages|test|config-3[^/]*)/")


@dataclass(frozen=True, slots=True, kw_only=True)
class Variant:
    """How an image differs from the usual one. `modules` are more of PostgreSQL's libraries,
    `source` is another release's package, and `newer` the bin directory of a second PostgreSQL."""

    tag: str = ""
    modules: tuple[str, ...] = ()
    source: Path = Path(pgregent.__file__).parent
    newer: Path | None = None


def write_archive(file: Path, variant: Variant) -> None:
    """Write the image as `docker save` would."""
    with tempfile.TemporaryDirectory() as name:
        layer = Path(name, "layer.tar")
        _write_layer(layer, Path(name, "pgregent"), variant)
        with layer.open("rb") as content:
            digest = hashlib.file_digest(content, "sha256").hexdigest()
        postgres = servers.bin_dir_of(servers.DEBIAN)
        patient = [f"{name}={value}" for name, value in timeouts.environment().items()]
        config = {
            "os": "linux",
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            # With this command, the image also serves as each pod's sandbox.
            "config": {
                "Cmd": ["sleep", "infinity"],
                "Env": [f"PATH={_VENV}/bin:/usr/bin:/bin:{postgres}", "LANG=C.UTF-8", *patient],
                "StopSignal": _stop_signal(),
            },
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        }
        tags = [f"{REPOSITORY}:{variant.tag or TAG}"]
        entry = {"Config": "config", "Layers": [layer.name], "RepoTags": tags}
        with tarfile.open(file, "w") as archive:
            _add_text(archive, "manifest.json", json.dumps([entry]))
            _add_text(archive, "config", json.dumps(config))
            archive.add(layer, layer.name)


def _stop_signal() -> str:
    """Return the real image's stop signal. Its base image has SIGINT, which causes no
    switchover."""
    found = re.search(r"^STOPSIGNAL (\w+)", _DOCKERFILE.read_text(), re.MULTILINE)
    return found[1] if found else "SIGINT"


def _write_layer(file: Path, source: Path, variant: Variant) -> None:
    shutil.copytree(variant.source, source)
    # The pods' root file system is read-only, so each start would compile the source again.
    prefix, sys.pycache_prefix = sys.pycache_prefix, None
    compileall.compile_dir(source, ddir=_PACKAGES / "pgregent", quiet=1)
    sys.pycache_prefix = prefix
    python = Path(sys.executable).resolve()
    files = {path: path for path in _machine_files(python, variant.modules)}
    files |= {path: path for path in _conda_files(variant.newer)} if variant.newer else {}
    files |= {_VENV / "bin/python": python, **dict(_dependencies("pgregent"))}
    files |= {path: path for path in _libraries(list(files.values()))}
    with tarfile.open(file, "w", dereference=True, format=tarfile.GNU_FORMAT) as layer:
        for inside, outside in files.items():
            layer.add(outside, inside, filter=_for_everyone)
        layer.add(source, _PACKAGES / "pgregent", filter=_for_everyone)
        if variant.newer:
            link = _for_everyone(tarfile.TarInfo("usr/lib/postgresql/18"))
            link.type = tarfile.SYMTYPE
            link.linkname = str(variant.newer.parent)
            layer.addfile(link)
        main = f"#!{_VENV}/bin/python\nfrom pgregent.cli.main import main\nmain()\n"
        _add_text(layer, f"{_VENV}/bin/pgregent", main)
        _add_text(layer, f"{_VENV}/pyvenv.cfg", f"home = {python.parent}\n")
        users = "root:x:0:0::/:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n"
        _add_text(layer, "/etc/passwd", users)
        _add_text(layer, "/etc/group", "root:x:0:\npostgres:x:999:\n")


def _machine_files(python: Path, modules: tuple[str, ...]) -> Iterator[Path]:
    postgres = servers.bin_dir_of(servers.DEBIAN)
    yield from (python, Path("/bin/sh"), Path("/usr/lib/ssl/openssl.cnf"))
    yield from (Path("/usr/bin", name) for name in _PROGRAMS)
    yield from (postgres.parent / "lib" / name for name in (*_MODULES, *modules))
    share = f"/usr/share/postgresql/{postgres.parent.name}"
    stdlib = sysconfig.get_path("stdlib")
    for tree in (postgres, share, stdlib, "/usr/lib/locale/C.utf8", "/usr/share/zoneinfo/Etc"):
        yield from (p for p in Path(tree).rglob("*") if p.is_file() and not _UNUSED.search(str(p)))
    yield from (Path("/usr/share/zoneinfo", name) for name in ("UTC", "GMT"))


def _conda_files(bin_dir: Path) -> Iterator[Path]:
    """Yield what a server from conda-forge needs, apart from the libraries that it links."""
    prefix = bin_dir.parent
    programs = servers.bin_dir_of(servers.DEBIAN).iterdir()
    yield from filter(Path.exists, (bin_dir / program.name for program in programs))
    yield from (prefix / "lib" / name for name in (*_MODULES, "pgoutput.so"))
    for pattern in ("*.*", "extension/*", "timezonesets/*", "tsearch_data/*", "zoneinfo/**/*"):
        yield from filter(Path.is_file, (prefix / "share").glob(pattern))


def _dependencies(name: str, extras: frozenset[str] = frozenset()) -> Iterator[tuple[Path, Path]]:
    """Yield the path in the image and the local path of each file of this package's
    dependencies."""
    for needed in map(Requirement, metadata.requires(name) or ()):
        if not needed.marker or any(needed.marker.evaluate({"extra": e}) for e in {"", *extras}):
            for file in metadata.files(needed.name) or ():
                if ".." not in file.parts and (path := Path(file.locate())).exists():
                    yield _PACKAGES / file, path
            yield from _dependencies(needed.name, frozenset(needed.extras))


def _libraries(files: list[Path]) -> set[Path]:
    programs = [file for file in files if file.suffix == ".so" or file.parent.name == "bin"]
    found = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=False).stdout
    named = set(re.findall(r"(/\S+) \(0x", found))
    return {Path(os.path.normpath(path)) for path in named if "site-packages" not in path}


def _for_everyone(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = 0
    entry.mode = 0o755
    return entry


def _add_text(archive: tarfile.TarFile, name: str, text: str) -> None:
    entry = _for_everyone(tarfile.TarInfo(name.lstrip("/")))
    entry.size = len(text.encode())
    archive.addfile(entry, io.BytesIO(text.encode()))
