"""Finds what would keep a running server from starting again, or from using all its files."""

import asyncio
import os
import re
import shutil
import socket
import time
from contextlib import suppress
from pathlib import Path

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.conf import dry_run
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs import installation
from pgregent.postgres.programs.environment import has_access, may_write

_MAX_UNREADABLE = 100
_MIN_FREE = 128 << 20
"""Bytes that a disk must have left for a trial, which writes a WAL segment."""


async def find_obstacle(config: ServerConfig) -> str:
    """Return why the server would not start again; empty if it would. Raises Refused or Unavailable
    if that cannot be tested. What the agent repairs by itself, such as the data directory's mode,
    is no obstacle."""
    try:
        found = await asyncio.to_thread(_host_problem, config) or await dry_run.run_trial(config)
    except OSError as error:
        raise Unavailable("disk", f"{error.filename}: {error.strerror}") from error
    # PostgreSQL quotes the text near a syntax error, which may be a secret.
    return re.sub(r", near [^;]*", "", found)


def _host_problem(instance: Instance) -> str:
    """Check what the trial replaces with its own: the data directory and the addresses."""
    found = _data_problem(instance) or _socket_problem(instance) or _address_problem(instance)
    if not found and shutil.disk_usage(instance.data_dir.parent).free < _MIN_FREE:
        raise Unavailable("disk", f"{instance.data_dir.parent} is too full for a trial start")
    return found


def _data_problem(instance: Instance) -> str:
    data = instance.data_dir
    uid = os.geteuid() if instance.owner is None else instance.owner.uid
    for path in (data / "PG_VERSION", data / "global" / "pg_control", data / "pg_wal"):
        if not path.exists():
            return f"{os.path.realpath(path)} does not exist"
    if (found := data.stat().st_uid) != uid:
        return f"{data} is owned by uid {found}, but PostgreSQL runs as {uid}"
    try:
        installed = installation.postgres_version(instance.bin_dir, instance.owner)
    except Refused as refused:
        return str(refused)
    if installed.major != instance.major:
        return (
            f"{instance.bin_dir} has version {installed}, but the data has version {instance.major}"
        )
    return ""


def _socket_problem(instance: Instance) -> str:
    """Say why a socket directory is unusable; empty if all work, or the agent can create them."""
    for directory in map(Path, instance.socket_directories.split(", ")):
        if directory.is_absolute():
            nearest = next(path for path in (directory, *directory.parents) if path.exists())
            user = instance.owner if nearest == directory else None
            if not nearest.is_dir() or not may_write(nearest, user):
                return f"unix_socket_directories: {nearest} is not a writable directory"
    return ""


def _address_problem(instance: Instance) -> str:
    """Say why PostgreSQL could listen on none of its addresses; empty if one works."""
    problem = ""
    for host in map(str.strip, instance.listen_host.split(",")):
        if host in ("*", ""):
            return ""
        try:
            addresses = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
        except OSError as error:
            problem = f"could not resolve {host}: {error.strerror}"
            addresses = []
        for family, kind, _, _, address in addresses:
            try:
                with socket.socket(family, kind) as sock:
                    sock.bind(address)
            except OSError as error:
                problem = f"could not listen on {host}: {error.strerror}"
            else:
                return ""
    return problem


def missing_tablespaces(dirs: Directories) -> tuple[str, ...]:
    """Return the locations that lack this version's directory. Blocks. Raises OSError."""
    links = sorted((dirs.data_dir / "pg_tblspc").iterdir())
    pattern = f"PG_{dirs.major}_*"
    return tuple(os.path.realpath(link) for link in links if not any(link.glob(pattern)))


def unreadable_files(dirs: Directories, seconds: float) -> tuple[str, ...]:
    """Return some of the paths that pg_basebackup could not read. The upper levels come first, and
    the search ends after `seconds`: a database may have millions of files. Blocks."""
    found: list[str] = []
    until = time.monotonic() + seconds
    folders = [dirs.data_dir, *dirs.data_dir.glob(f"pg_tblspc/*/PG_{dirs.major}_*")]
    for folder in folders:
        with suppress(FileNotFoundError), os.scandir(folder) as entries:
            for entry in entries:
                if time.monotonic() > until or len(found) >= _MAX_UNREADABLE:
                    return tuple(found)
                if entry.is_symlink() or entry.name == "pg_wal":
                    continue
                path = Path(entry)
                is_dir = entry.is_dir()
                with suppress(FileNotFoundError):
                    if not has_access(path, dirs.owner, os.R_OK | os.X_OK * is_dir):
                        found += [entry.path] if path.exists() else []
                    elif is_dir:
                        folders.append(path)
    return tuple(found)
