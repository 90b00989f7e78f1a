"""The PostgreSQL installations of tests and benchmarks: Debian's 15, and the wheel's 16 and 18."""

import shutil
from importlib.util import find_spec
from pathlib import Path

from pgregent.adapters.postgres.process.installation import WHEEL

DEBIAN = 15
_IN_WHEEL = {16: "pginstall", 18: "pginstall18"}


def bin_dir_of(version: int) -> Path:
    """Return where that major version is, if it is installed."""
    if version == DEBIAN:
        return Path(f"/usr/lib/postgresql/{DEBIAN}/bin")
    spec = find_spec(WHEEL)
    assert spec and spec.origin, "the embedded PostgreSQL is missing: run `make dev`"
    return Path(spec.origin).parent / _IN_WHEEL[version] / "bin"


def preferred() -> Path:
    """Return the default of benchmarks: Debian's where it is installed, else the embedded one."""
    return bin_dir_of(DEBIAN) if (bin_dir_of(DEBIAN) / "postgres").exists() else bin_dir_of(18)


def copy_programs(bin_dir: Path, place: Path) -> Path:
    """Return a copy of `bin_dir` below `place`, with links to the libraries around it."""
    copy = place.joinpath(*bin_dir.parts[-3:])
    shutil.copytree(bin_dir, copy)
    for parent, original in zip(copy.parents[:3], bin_dir.parents[:3], strict=True):
        for path in original.iterdir():
            if not (parent / path.name).exists():
                (parent / path.name).symlink_to(path)
    return copy
