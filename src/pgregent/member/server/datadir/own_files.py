"""Puts a member's present files in place of the older ones in a restored backup, so that the same
clients log in as before, with the same settings. Functions raise Refused, Unavailable."""

import asyncio
import logging
import os
import shutil
import stat
from pathlib import Path
from typing import LiteralString

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.atomic_files import (
    file_errors,
    file_mode,
    fsync_dir,
    list_dir,
    make_dir,
    write_file,
)
from pgregent.core.errors import Refused
from pgregent.member.server.conf import dry_run, tls_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import POSTGRESQL_CONF
from pgregent.postgres.formats.layout import Kind, kind_of
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.pgbackrest.programs import run, scratch_dir
from pgregent.postgres.programs.environment import has_access
from pgregent.postgres.wal.control_file import system_id_of

_CARRIED = (Kind.CONFIGURATION, Kind.OPERATOR)
_TIMEOUT_S = 60.0
_BYTES_MAX = 16 << 20
_FILES_PER_CALL = 500
_ENTRIES: LiteralString = (
    "SELECT name, (pg_stat_file(name, true)).isdir FROM pg_ls_dir('.', true, false) name"
)

log = logging.getLogger("pgregent")


async def replace_in_clone(config: ServerConfig, place: Path, source: Upstream) -> None:
    """Copy the member's files into `place`. A member that has none of this cluster, or none with
    which PostgreSQL starts, takes those of `source`, as it would from pg_basebackup."""
    has_files = has_same_cluster(config, place)
    if has_files and source.host and (error := await dry_run.find_start_error(config)):
        log.warning("the clone gets the configuration files of %s: %s", source.name, error)
        has_files = False
    if has_files:
        await copy(config, config.data_dir, place)
    elif source.host:
        async with scratch_dir(config) as scratch, config.remote_session(source) as conn:
            await _download(config, conn, scratch, file_mode(place))
            await copy(config, scratch, place)
    else:
        log.warning("without a primary, the backup's configuration files stay: check pg_hba.conf")


async def require_startable(config: ServerConfig) -> None:
    """Raise Refused if a repair would keep files with which PostgreSQL does not start."""
    if error := await dry_run.find_start_error(config, server_stopped=True):
        raise Refused(
            f"a repair in place keeps this member's configuration, with which PostgreSQL does not "
            f"start: {error}; correct that, or run `pgregent reinit --from-leader` without "
            "--in-place"
        )


async def copy(
    instance: Instance, origin: Path, place: Path, *, is_same_cluster: bool = True
) -> None:
    """Copy the access, TLS and configuration files from `origin`, which is a data directory or has
    the files of one, into `place`."""
    failure = f"could not copy the files of {origin}"
    with file_errors(failure):
        files = await asyncio.to_thread(_files, instance, origin, place, is_same_cluster)
        if is_same_cluster:
            await asyncio.to_thread(_remove_included_files, origin, place)
        if files:
            await _copy_entries(instance, files, place, failure)
            await asyncio.to_thread(_sync, place, [place / file.name for file in files])


async def _copy_entries(dirs: Directories, entries: list[Path], place: Path, failure: str) -> None:
    """Copy files, links, and the possible settings in directories, as PostgreSQL's user."""
    await asyncio.to_thread(_make_way, entries, place)
    folders = await asyncio.to_thread(_folders, dirs, entries)
    files = [entry for entry in entries if entry not in folders]
    for at in range(0, len(files), _FILES_PER_CALL):
        batch = files[at : at + _FILES_PER_CALL]
        await run(dirs, ["cp", "-RPp", "--remove-destination", *batch, place], failure)
    for folder, (mode, inner) in folders.items():
        await run(dirs, ["mkdir", "-p", "-m", f"{mode:o}", place / folder.name], failure)
        await _copy_entries(dirs, inner, place / folder.name, failure)


def _folders(dirs: Directories, entries: list[Path]) -> dict[Path, tuple[int, list[Path]]]:
    """Return the directories among `entries`, each with its mode and its possible settings."""
    return {
        entry: (
            stat.S_IMODE(entry.stat().st_mode) | stat.S_IRWXU,
            [path for path in entry.iterdir() if _can_be_setting(dirs, path)],
        )
        for entry in entries
        if entry.is_dir() and not entry.is_symlink()
    }


def _can_be_setting(dirs: Directories, path: Path) -> bool:
    """False for a file that no server can read, such as a key of root's, on which the copy would
    fail, and for a large one, such as a dump, for which the disk may have no room."""
    if path.is_symlink():
        return True
    is_small = path.suffix == ".conf" or path.is_dir() or path.stat().st_size <= _BYTES_MAX
    return is_small and has_access(path, dirs.owner, os.R_OK)


def _remove_included_files(origin: Path, place: Path) -> None:
    """Empty the backup's directories of configuration files, or include_dir would bring back a file
    that the operator has removed since."""
    for folder in (place / entry.name for entry in list_dir(origin) if _is_carried(entry.name)):
        for file in () if folder.is_symlink() else folder.glob("*.conf"):
            file.unlink()


def _make_way(files: list[Path], place: Path) -> None:
    """Remove what cp refuses to replace: a link with a directory, or a directory with a link. By
    default, pgBackRest restores a link to a directory as a directory."""
    for file in files:
        if (restored := place / file.name).is_symlink():
            restored.unlink()
        elif restored.is_dir() and file.is_symlink():
            shutil.rmtree(restored)


def _sync(folder: Path, entries: list[Path]) -> None:
    for entry in (entry for entry in entries if not entry.is_symlink()):
        if entry.is_dir():
            _sync(entry, list_dir(entry))
        elif entry.is_file():
            with entry.open("rb") as file:
                os.fsync(file.fileno())
    fsync_dir(folder)


def has_same_cluster(dirs: Directories, place: Path) -> bool:
    """Whether the member's data is of the same cluster as that in `place`."""
    return system_id_of(dirs.data_dir) == system_id_of(place)


def _is_carried(name: str) -> bool:
    # The backup's postgresql.conf may be an original, which becomes the base file.
    return name != POSTGRESQL_CONF and kind_of(name) in _CARRIED


def _files(instance: Instance, origin: Path, place: Path, is_same_cluster: bool) -> list[Path]:
    given = tls_files.paths(instance).values()
    tls = {origin / path.relative_to(instance.data_dir).parts[0] for path in given}

    def is_needed(path: Path) -> bool:
        # Other directories may be large, or hold an extension's data.
        is_setting = path.is_file() or (path.is_dir() and (path in tls or any(path.glob("*.conf"))))
        is_required = kind_of(path.name) is Kind.CONFIGURATION
        return is_setting and (is_required or _can_be_setting(instance, path))

    def is_lacking(path: Path) -> bool:
        return not path.match("postgresql.*") and not os.path.lexists(place / path.name)

    return [
        path.absolute()
        for path in (origin.iterdir() if origin.is_dir() else ())
        if _is_carried(path.name) and is_needed(path)
        if is_same_cluster or path in tls or is_lacking(path)
    ]


async def _download(dirs: Directories, conn: sql.Connection, into: Path, mode: int) -> None:
    """Save the files named *.conf in the server's data directory, and in its subdirectories."""
    names: list[str] = []
    for entry in await sql.fetch(conn, _ENTRIES, timeout=_TIMEOUT_S):
        if not _is_carried(name := entry["name"]):
            continue
        if entry["isdir"]:
            make_dir(into / name, dirs.owner)
            query = t"SELECT name FROM pg_ls_dir({name}, true, false) name WHERE name ~ '[.]conf$'"
            rows = await sql.fetch(conn, query, timeout=_TIMEOUT_S)
            names += (f"{name}/{row['name']}" for row in rows)
        elif name.endswith(".conf"):
            names.append(name)
    for name in names:
        query = t"SELECT pg_read_binary_file({name}, 0, 16777216, true)"
        if (content := await sql.value(conn, query, timeout=_TIMEOUT_S)) is not None:
            write_file(into / name, content, dirs.owner, mode=mode, durably=False)
