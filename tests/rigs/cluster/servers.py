"""Locates PostgreSQL for tests and benchmarks: Debian's 15 and 19, the wheel's 16 and 18, and
conda-forge's 14 and 17."""

import shutil
from importlib.util import find_spec
from pathlib import Path

from pgregent.postgres.programs.installation import WHEEL
from tests.rigs import conda
from tests.rigs.postgresql import prerelease

DEBIAN = 15
_IN_WHEEL = {16: "pginstall", 18: "pginstall18"}
FROM_CONDA = {14: "14.23", 17: "17.10"}
"""The minor releases are pinned, because a newer one's dump may not load into the wheel's
versions."""


def bin_dir_of(version: int) -> Path:
    """Return the bin directory of a major version. The first call may install it."""
    if version == DEBIAN:
        return Path(f"/usr/lib/postgresql/{DEBIAN}/bin")
    if version in FROM_CONDA:
        return conda.bin_dir((f"postgresql={FROM_CONDA[version]}",))
    if version == prerelease.MAJOR:
        return prerelease.bin_dir()
    spec = find_spec(WHEEL)
    assert spec and spec.origin, "the embedded PostgreSQL is missing: run `make dev`"
    return Path(spec.origin).parent / _IN_WHEEL[version] / "bin"


def preferred() -> Path:
    """Return the benchmarks' default bin directory: Debian's if it exists, else the embedded 18."""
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
