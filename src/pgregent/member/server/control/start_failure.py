"""Diagnoses a failed start, makes safe repairs, and decides whether recloning could help.

It can only if recovery failed or the control file is unreadable, and no external cause is found.
Ports, files, disks and settings are checked directly, since the server log may be in any language.
"""

import asyncio
import contextlib
import logging
import os
import re
import socket
import time
from pathlib import Path

from pgregent.common.utilities.atomic_files import make_dir
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.conf import dry_run
from pgregent.member.server.monitor import disks
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.datadir.server_log import LogTail
from pgregent.postgres.instance import Directories, Instance

_REQUIRED_ENTRIES = re.compile(r"PG_VERSION|postgresql\.auto\.conf|base|global|pg_[a-z_]+")
"""The entries of the data directory that PostgreSQL reads regardless of its settings."""
_SOCKET_LOCK = re.compile(r"/[^\s\"«»“”]*\.s\.PGSQL\.\d+\.lock")
_CHILD_EXITED = re.compile(r"^(?!.*(?:HINT|postmaster \(PID)).*\(PID:? ?\d+\)", re.MULTILINE)
"""Matches the postmaster's message about a failed child, in nearly all translations."""
_EXTERNAL_CAUSE = re.compile(
    r'"/|pg_tblspc|required WAL directory|parameter|locale|librar|could not restore file'
    r"|out of memory|Cannot allocate|No space left|Disk quota|Read-only file system"
    r"|Permission denied|not permitted|Too many open files"
)
"""Matches causes that recloning would not fix. PostgreSQL names its data by relative paths."""
_REJECTED_MODE = 0o027
LOCK_STALE_AFTER = 1.0
"""Seconds after which an empty lock file is stale, and not still being written."""

log = logging.getLogger("pgregent")


async def diagnose(config: ServerConfig, log_tail: LogTail) -> tuple[str, bool]:
    """Return why the start failed (empty if unknown), and whether the data may be at fault."""
    fatal = log_tail.last_fatal
    if await _repair(config, log_tail):
        return fatal, False
    if found := await find_external_cause(config):
        return found, False
    if not await asyncio.to_thread(_has_control_file, config):
        return fatal, True
    return fatal, is_data_suspect(log_tail)


def is_data_suspect(log_tail: LogTail) -> bool:
    """True if, judging by the server log, the data may have caused the exit. That needs the log's
    report of a failed child, so a log that cannot be read, as with syslog, is no evidence."""
    child_exited = bool(_CHILD_EXITED.search(log_tail.text))
    return child_exited and not _EXTERNAL_CAUSE.search(log_tail.last_fatal)


def _has_control_file(instance: Instance) -> bool:
    try:
        instance.control_data()
    except Refused:
        return False
    except Unavailable:
        pass
    return True


async def _repair(config: ServerConfig, log_tail: LogTail) -> bool:
    """Clean up after a power failure or a reboot. Return True if anything was repaired."""
    locks = [config.data_dir / "postmaster.pid", *map(Path, _SOCKET_LOCK.findall(log_tail.text))]
    repaired = any([await asyncio.to_thread(_remove_if_blank, lock) for lock in locks])
    repaired = await asyncio.to_thread(correct_mode, config.data_dir) or repaired
    if config.major < Since.SHARED_MEMORY_SIZE:
        # Debian puts this directory below /run, and only its own start script creates it.
        with contextlib.suppress(OSError, KeyError, Refused, Unavailable):
            name = "stats_temp_directory"
            directory = config.data_dir / (await dry_run.effective_values(config, [name]))[name]
            make_dir(directory, config.owner, 0o750)
            log.warning("created missing %s %s", name, directory)
            return True
    return repaired


def correct_mode(data_dir: Path) -> bool:
    """Change a mode that PostgreSQL rejects. Kubernetes' fsGroup sets one for each new pod. Return
    True if it was changed."""
    with contextlib.suppress(OSError):
        mode = data_dir.stat().st_mode & 0o777
        if mode & _REJECTED_MODE and (data_dir / "PG_VERSION").exists():
            data_dir.chmod(0o700)
            log.warning("changed the mode of %s from %04o to 0700 for PostgreSQL", data_dir, mode)
            return True
    return False


def _remove_if_blank(lock: Path) -> bool:
    with contextlib.suppress(OSError):
        is_stale = abs(time.time() - lock.lstat().st_mtime) > LOCK_STALE_AFTER
        if is_stale and not lock.is_symlink() and not lock.read_bytes().strip(b"\0\n "):
            lock.unlink()
            log.warning("removed the empty lock file %s", lock)
            return True
    return False


async def find_external_cause(config: ServerConfig) -> str:
    """Return a problem with the server's environment or settings; empty if none is found."""
    try:
        found = await asyncio.to_thread(_environment_problem, config)
    except OSError:
        found = ""
    return found or await dry_run.find_start_error(config, server_stopped=True)


def _environment_problem(instance: Instance) -> str:
    data = instance.data_dir
    tablespaces = (data / "pg_tblspc").glob("*")
    return (
        _port_problem(instance)
        or _ownership_problem(instance)
        or disks.full_disk_message(data, data / "pg_wal", *tablespaces)
    )


def _port_problem(instance: Instance) -> str:
    """Return why the port cannot be bound; empty if one address works, which PostgreSQL accepts."""
    problem = ""
    for host in instance.listen_host.split(","):
        name = None if host.strip() in ("*", "") else host.strip()
        for family, kind, _, _, address in socket.getaddrinfo(
            name, instance.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        ):
            with socket.socket(family, kind) as sock:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                if family == socket.AF_INET6:
                    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                try:
                    sock.bind(address)
                    sock.listen(1)
                except OSError as error:
                    problem = f"could not listen on {address[0]}:{instance.port}: {error.strerror}"
                else:
                    return ""
    return problem


def _ownership_problem(dirs: Directories) -> str:
    """Return a problem with the data directory's owner or mode. PostgreSQL must own its files, and
    rejects a directory that others can enter. Links and unrelated files do not matter."""
    data = dirs.data_dir
    uid = os.geteuid() if dirs.owner is None else dirs.owner.uid
    required = (path for path in data.iterdir() if _REQUIRED_ENTRIES.fullmatch(path.name))
    for path in (data, *required, *(data / "global").iterdir()):
        if (found := path.stat().st_uid) != uid:
            return f"{path} is owned by uid {found}, but PostgreSQL runs as {uid}; change the owner"
    mode = data.stat().st_mode & 0o777
    return f"{data} has mode {mode:04o}; change it to 0700 or 0750" if mode & _REJECTED_MODE else ""
