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
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement

import pgregent
from pgregent.postgres.programs.installation import postgres_version
from tests.rigs import timeouts
from tests.rigs.cluster import servers
from tests.setup.kubernetes.files import REPOSITORY, TAG

_DOCKERFILE = Path(__file__).parents[3] / "deploy/compose/Dockerfile"
_VENV = Path("/opt/pgregent")
_PACKAGES = _VENV / "lib" / f"python{sysconfig.get_python_version()}" / "site-packages"
_PROGRAMS = (
    *("cat", "cp", "env", "grep", "ln", "ls", "mkdir", "mv", "rm", "sleep", "tail", "true"),
    *("openssl", "pgbackrest"),
)
_MODULES = ("amcheck.so", "dict_snowball.so", "libpqwalreceiver.so", "plpgsql.so")
_UNUSED = re.compile(r"/(site-packages|test|config-3[^/]*)/")


@dataclass(frozen=True, slots=True, kw_only=True)
class Variant:
    """How an image differs from the usual one. `modules` are more libraries of Debian's PostgreSQL,
    and `source` is another release's package. `conda` is the bin directory of a PostgreSQL from
    conda-forge; without `has_debians`, it is the only one."""

    tag: str = ""
    modules: tuple[str, ...] = ()
    source: Path = Path(pgregent.__file__).parent
    conda: Path | None = None
    has_debians: bool = True


def write_archive(file: Path, variant: Variant) -> None:
    """Write the image as `docker save` would. Its layers stay beside it for further images, so that
    neither this nor the node repeats their work."""
    postgres = servers.bin_dir_of(servers.DEBIAN)
    parts: dict[str, Callable[[tarfile.TarFile], None]] = {"base": _add_base}
    if variant.has_debians:
        parts["debian"] = partial(_add_programs, files=_debian_files())
    if variant.conda:
        parts[variant.conda.parent.name] = partial(_add_conda, bin_dir=variant.conda)
    for name in variant.modules:
        parts[name] = partial(_add_programs, files=[postgres.parent / "lib" / name])
    parts[f"source-{_fingerprint(variant.source)}"] = partial(_add_source, source=variant.source)
    layers = {file.with_name(f"layer-{name}"): add for name, add in parts.items()}
    digests = [_write_layer(layer, add) for layer, add in layers.items()]
    clients = postgres if variant.has_debians else variant.conda
    patient = [f"{name}={value}" for name, value in timeouts.environment().items()]
    config = {
        "os": "linux",
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        # With this command, the image also serves as each pod's sandbox.
        "config": {
            "Cmd": ["sleep", "infinity"],
            "Env": [f"PATH={_VENV}/bin:/usr/bin:/bin:{clients}", "LANG=C.UTF-8", *patient],
            "StopSignal": _stop_signal(),
        },
        "rootfs": {"type": "layers", "diff_ids": digests},
    }
    tags = [f"{REPOSITORY}:{variant.tag or TAG}"]
    entry = {"Config": "config", "Layers": [layer.name for layer in layers], "RepoTags": tags}
    with tarfile.open(file, "w") as archive:
        _add_text(archive, "manifest.json", json.dumps([entry]))
        _add_text(archive, "config", json.dumps(config))
        for layer in layers:
            archive.add(layer, layer.name)


def _stop_signal() -> str:
    """Return the real image's stop signal. Its base image has SIGINT, which causes no
    switchover."""
    found = re.search(r"^STOPSIGNAL (\w+)", _DOCKERFILE.read_text(), re.MULTILINE)
    return found[1] if found else "SIGINT"


def _fingerprint(source: Path) -> str:
    files = sorted(file for file in source.rglob("*") if file.is_file() and file.suffix != ".pyc")
    return hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()[:12]


def _write_layer(file: Path, add: Callable[[tarfile.TarFile], None]) -> str:
    """Write the layer unless it exists, and return its digest."""
    if not (digest := file.with_name(f"{file.name}.sha256")).exists():
        with tarfile.open(file, "w", dereference=True, format=tarfile.GNU_FORMAT) as layer:
            add(layer)
        with file.open("rb") as content:
            digest.write_text(f"sha256:{hashlib.file_digest(content, 'sha256').hexdigest()}")
    return digest.read_text()


def _add_base(layer: tarfile.TarFile) -> None:
    python = Path(sys.executable).resolve()
    moved = {_VENV / "bin/python": python, **dict(_dependencies("pgregent"))}
    for inside, outside in moved.items():
        layer.add(outside, inside, filter=_for_everyone)
    files = [python, Path("/bin/sh"), Path("/usr/lib/ssl/openssl.cnf")]
    files += (Path("/usr/bin", name) for name in _PROGRAMS)
    files += (Path("/usr/share/zoneinfo", name) for name in ("UTC", "GMT"))
    trees = (sysconfig.get_path("stdlib"), "/usr/lib/locale/C.utf8", "/usr/share/zoneinfo/Etc")
    _add_programs(layer, [*files, *_files_in(*trees), *_libraries(list(moved.values()))])
    main = f"#!{_VENV}/bin/python\nfrom pgregent.cli.main import main\nmain()\n"
    _add_text(layer, f"{_VENV}/bin/pgregent", main)
    _add_text(layer, f"{_VENV}/pyvenv.cfg", f"home = {python.parent}\n")
    users = "root:x:0:0::/:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n"
    _add_text(layer, "/etc/passwd", users)
    _add_text(layer, "/etc/group", "root:x:0:\npostgres:x:999:\n")


def _add_source(layer: tarfile.TarFile, source: Path) -> None:
    with tempfile.TemporaryDirectory() as directory:
        copy = shutil.copytree(source, Path(directory, "pgregent"), ignore=_dangling)
        # The pods' root file system is read-only, so each start would compile the source again.
        prefix, sys.pycache_prefix = sys.pycache_prefix, None
        compileall.compile_dir(copy, ddir=_PACKAGES / "pgregent", quiet=1)
        sys.pycache_prefix = prefix
        layer.add(copy, _PACKAGES / "pgregent", filter=_for_everyone)


def _dangling(directory: str, names: list[str]) -> list[str]:
    """An earlier release's source comes without the manual, to which it has links."""
    return [name for name in names if not Path(directory, name).exists()]


def _add_conda(layer: tarfile.TarFile, bin_dir: Path) -> None:
    major = postgres_version(bin_dir).major
    _add_programs(layer, _conda_files(bin_dir))
    link = _for_everyone(tarfile.TarInfo(f"usr/lib/postgresql/{major}"))
    link.type = tarfile.SYMTYPE
    link.linkname = str(bin_dir.parent)
    layer.addfile(link)


def _add_programs(layer: tarfile.TarFile, files: Iterable[Path]) -> None:
    """Add these files under their own paths, with the libraries that they link."""
    own = list(files)
    for path in sorted({*own, *_libraries(own)}):
        layer.add(path, filter=_for_everyone)


def _debian_files() -> Iterator[Path]:
    postgres = servers.bin_dir_of(servers.DEBIAN)
    yield from (postgres.parent / "lib" / name for name in _MODULES)
    yield from _files_in(postgres, f"/usr/share/postgresql/{postgres.parent.name}")


def _files_in(*trees: str | Path) -> Iterator[Path]:
    for tree in trees:
        yield from (p for p in Path(tree).rglob("*") if p.is_file() and not _UNUSED.search(str(p)))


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
