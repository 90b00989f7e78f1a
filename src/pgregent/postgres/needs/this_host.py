"""Finds what this host lacks for a copy of a server, before any server runs here."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from pgregent.common.utilities.sizes import format_size
from pgregent.core.errors import Refused
from pgregent.core.minor_releases import old_release_refusal
from pgregent.postgres.needs.model import LIBDIR, Kind, Needs, Space
from pgregent.postgres.programs import installation

_SET_LOCALE = "import locale, sys; locale.setlocale(locale.LC_ALL, sys.argv[1])"


def lacks_for_copy(needs: Needs, *, bin_dir: Path | None, data_dir: Path) -> list[str]:
    """Return what this host lacks, each with its remedy. `bin_dir` is the configured one."""
    try:
        lacks = list(_lacking_programs(needs, bin_dir))
    except Refused as refused:
        lacks = [str(refused)]
    lacks += (
        f"the locale {name} is missing: generate it, as with `dpkg-reconfigure locales`"
        for name in needs.names(Kind.LOCALE)
        if not _has_locale(name)
    )
    lacks += (
        f"{file}, which the server's settings name, is missing or closed to postgres: provide it"
        for file in needs.names(Kind.FILE)
        if not os.access(file, os.R_OK)
    )
    return [*lacks, *_lacking_space(needs.spaces, data_dir)]


def _lacking_programs(needs: Needs, configured: Path | None) -> Iterator[str]:
    bin_dir = configured or installation.find_major(needs.major)
    if bin_dir is None:
        yield f"PostgreSQL {needs.major} is not installed: install it"
        return
    own = installation.postgres_version(installation.find_bin_dir(bin_dir))
    if own.major != needs.major:
        yield f"{bin_dir} is not PostgreSQL {needs.major}: correct pg_version in cluster.yml"
    elif why := old_release_refusal({str(bin_dir): own.number}, needs.version):
        yield why
    else:
        for name in needs.names(Kind.LIBRARY):
            if not _has_library(name, needs.library_path, bin_dir):
                yield f"the library {name} is missing: install its package"


def _has_library(name: str, search_path: str, bin_dir: Path) -> bool:
    libdirs = (bin_dir.parent / "lib", bin_dir.parent / "lib/postgresql")
    folders = (one.replace(LIBDIR, str(lib)) for one in search_path.split(":") for lib in libdirs)
    file = f"{name.removesuffix('.so')}.so"
    return any(os.path.isfile(Path(folder, file)) for folder in (*folders, *libdirs))


def _has_locale(name: str) -> bool:
    """Ask a new process, because this one remembers which locales there were."""
    command = (sys.executable, "-IS", "-c", _SET_LOCALE, name)
    return not subprocess.run(command, capture_output=True, check=False).returncode


def _lacking_space(spaces: tuple[Space, ...], data_dir: Path) -> Iterator[str]:
    disks: dict[int, tuple[Path, int]] = {}
    for space in spaces:
        place = Path(space.directory) if space.directory else data_dir.resolve().parent
        if not os.access(place, os.W_OK | os.X_OK):
            yield f"the directory {place} is missing or closed to postgres: create it for that user"
            continue
        first, size = disks.get(device := place.stat().st_dev, (place, 0))
        disks[device] = first, size + space.size
    for place, size in disks.values():
        if (free := shutil.disk_usage(place).free) < size:
            yield (
                f"{place} has {format_size(free)} free, and the data takes {format_size(size)}: "
                "add space"
            )
