"""What a host needs for a copy of the server, and what this host lacks of that."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.booleans import is_off, is_on
from pgregent.common.utilities.parameter_names import SOCKETS
from pgregent.core.errors import Refused
from pgregent.core.minor_releases import (
    FORMAT_CHANGES,
    needed_version,
    old_release_refusal,
    version_text,
)
from pgregent.operations.doctor.probes.libraries import split_list
from pgregent.operations.doctor.probes.programs import programs_in
from pgregent.postgres.programs import installation

_LOCALES = ("lc_messages", "lc_monetary", "lc_numeric", "lc_time")
_LIBRARIES = ("shared_preload_libraries", "session_preload_libraries", "archive_library")
_TLS_FILES = (
    *("ssl_ca_file", "ssl_cert_file", "ssl_crl_dir", "ssl_crl_file"),
    *("ssl_dh_params_file", "ssl_key_file"),
)
_SET_LOCALE = "import locale, sys; locale.setlocale(locale.LC_ALL, sys.argv[1])"
_LIBDIR = "$libdir"
_ABSOLUTE_PATH = re.compile(r"""(?<![^\s"'=>])/[^\s"';&|%]*%?""")
"""A path in a shell command, up to and with its first placeholder's percent sign."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Space:
    """The bytes in a tablespace's directory; an empty `directory` is the data directory."""

    directory: str
    size: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Needs:
    major: int
    version: int = 0
    """The server's server_version_num; 0 if it does not run."""
    libraries: tuple[str, ...] = ()
    library_path: str = _LIBDIR
    locales: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    """The files outside the data directory that settings name."""
    spaces: tuple[Space, ...] = ()

    def __str__(self) -> str:
        spaces = (f"{_size(one.size)} in {one.directory or 'data_dir'}" for one in self.spaces)
        parts = (
            f"PostgreSQL {self.major}",
            *(f"the library {name}" for name in self.libraries),
            *(f"the locale {name}" for name in self.locales),
            *self.files,
            *spaces,
        )
        return ", ".join(parts)

    @property
    def mix_warning(self) -> str:
        """What follows if the other hosts install a minor release that stores data differently, as
        the newest one does; empty if there is no such release."""
        needed = max(needed_version(self.version, change) for change in FORMAT_CHANGES)
        if not needed:
            return ""
        return (
            f"This server has PostgreSQL {version_text(self.version)}, but {version_text(needed)} "
            "and newer store data differently. Once a member with such a release has been the "
            "primary, no switchover can return here, and a failover can leave unreadable rows. So "
            "update this host right after the conversion; see docs/operations.md#patch-postgresql"
        )


def needs_of(catalog: Needs, settings: Mapping[str, str], data_dir: Path) -> Needs:
    """Add to the needs of the databases those of the cluster's `settings`, on the server's host."""
    loaded = (name for key in _LIBRARIES for name in split_list(settings.get(key, "")))
    libraries = {name.removeprefix(f"{_LIBDIR}/") for name in (*catalog.libraries, *loaded)}
    locales = {*catalog.locales, *(settings.get(name, "") for name in _LOCALES)}
    named = ["krb_server_keyfile"]
    if is_on(settings.get("ssl")):
        named += _TLS_FILES
    if is_on(settings.get("logging_collector")):
        named.append("log_directory")
    files = {settings.get(name, "").removeprefix("FILE:") for name in named}
    files.update(split_list(settings.get(SOCKETS, "")))
    if not is_off(settings.get("archive_mode", "off")):
        files.update(_of_archiving(settings.get("archive_command", ""), data_dir))
    return Needs(
        major=catalog.major,
        version=catalog.version,
        libraries=tuple(sorted(libraries)),
        library_path=settings.get("dynamic_library_path", _LIBDIR),
        locales=tuple(sorted(locales - {"", "C", "POSIX"})),
        files=tuple(sorted(file for file in files if file.startswith("/"))),
        spaces=catalog.spaces,
    )


def _of_archiving(command: str, data_dir: Path) -> Iterator[str]:
    """Yield the programs and directories of this host that the command evidently uses. Only what
    exists here is named, because the command's other words may be secret."""
    programs = list(programs_in(command))
    yield from filter(None, map(shutil.which, programs))
    if "mkdir" in programs:
        return
    for found in _ABSOLUTE_PATH.findall(command):
        path = Path(found).parent if found.endswith("%") else Path(found)
        if os.path.isdir(path) and not path.resolve().is_relative_to(data_dir.resolve()):
            yield str(path)


def find_lacks(needs: Needs, *, bin_dir: Path | None, data_dir: Path) -> list[str]:
    """Return what this host lacks, each with its remedy. `bin_dir` is the configured one."""
    try:
        lacks = list(_lacking_programs(needs, bin_dir))
    except Refused as refused:
        lacks = [str(refused)]
    lacks += (
        f"the locale {name} is missing: generate it, as with `dpkg-reconfigure locales`"
        for name in needs.locales
        if not _has_locale(name)
    )
    lacks += (
        f"{file}, which the server's settings name, is missing or closed to postgres: provide it"
        for file in needs.files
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
        for name in needs.libraries:
            if not _has_library(name, needs.library_path, bin_dir):
                yield f"the library {name} is missing: install its package"


def _has_library(name: str, search_path: str, bin_dir: Path) -> bool:
    libdirs = (bin_dir.parent / "lib", bin_dir.parent / "lib/postgresql")
    folders = (one.replace(_LIBDIR, str(lib)) for one in search_path.split(":") for lib in libdirs)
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
            yield f"{place} has {_size(free)} free, and the data takes {_size(size)}: add space"


def _size(count: int) -> str:
    return f"{count / (1 << 30):.1f} GB" if count >> 30 else f"{count >> 20} MB"
