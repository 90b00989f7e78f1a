"""Checks whether the archive already has a file."""

import asyncio
import contextlib
import os
import re
import shlex
from collections.abc import AsyncGenerator
from pathlib import Path

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.archive.restore_command import NO_RESTART_POINT, extra_time_for
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.instance import Directories
from pgregent.postgres.programs import tools
from pgregent.postgres.wal.layout import common_length, used_length

LOOKUP_TIMEOUT_S = 30.0
_PATH = r"""["']?(?:[^\s"']*/)?%p["']?"""
_COPY = re.compile(rf"(?:^|&&)\s*(?:/usr)?(?:/bin/)?cp\s+{_PATH}\s+([^\s;&|]*%f[^\s;&|]*)\s*$")
_WAL_ARCHIVE = re.compile(r"""\bwal-archive\s.*--archive[=\s]+("/[^"]*"|'/[^']*'|/[^\s;&|]*)""")
_SCRIPT = re.compile(r"[;&|$`\n]")
_TOOLS = (
    (re.compile(rf"\barchive-push((?:\s+--\S+)*)\s+{_PATH}"), r"archive-get\1 %f %p"),
    (re.compile(rf"\bwal-push((?:\s+--\S+)*)\s+{_PATH}"), r"wal-fetch\1 %f %p"),
)


def derive_restore_command(archive_command: str) -> str:
    """Return the restore_command for an archive_command of cp, pgBackRest or WAL-G, else ""."""
    if copy := _COPY.search(archive_command):
        return f"cp {copy[1]} %p"
    # A script that does more with the file might archive what was fetched.
    if archive_command.count("%p") == 1 and "%f" not in archive_command:
        for push, get in _TOOLS:
            if push.search(archive_command):
                return push.sub(get, archive_command)
    return ""


def archive_directory(command: str) -> str:
    """Return the directory of a call of `pgregent wal-archive`, else ""."""
    found = _WAL_ARCHIVE.search(command)
    return "" if found is None else found[1].strip("'\"").replace("%%", "%")


def wal_archive_reader(archive_command: str, system_id: int) -> str:
    """Return a command that copies a history file from the directory of `pgregent wal-archive`.
    Return "" unless archive_command is that call alone: a script may have a second archive."""
    directory = archive_directory(archive_command)
    if not directory or _SCRIPT.search(archive_command):
        return ""
    folder = shlex.quote(f"{directory}/{system_id}").replace("%", "%%")
    return f"cp {folder}/%f %p"


async def fetch_history(dirs: Directories, restore_command: str, name: str) -> bytes | None:
    """Return the content of an archived history file; None if the command fails. Raises Unavailable
    if the command hangs."""
    with contextlib.suppress(Refused, OSError):
        async with _temporary_copy(dirs, restore_command, name) as path:
            return await asyncio.to_thread(path.read_bytes)
    return None


@contextlib.asynccontextmanager
async def _temporary_copy(
    dirs: Directories, restore_command: str, name: str
) -> AsyncGenerator[Path]:
    """Yield a temporary copy of an archived file. Raises Refused, Unavailable, OSError."""
    if not restore_command:
        raise Refused("restore_command is not set")
    path = dirs.data_dir.absolute() / "pg_wal" / f"probe.{name}"
    given = {"f": name, "p": f"pg_wal/{path.name}", "r": NO_RESTART_POINT}
    try:
        path.unlink(missing_ok=True)
        await tools.run_command(
            tools.shell_argv(dirs.data_dir, restore_command, given),
            tools.data_dir_environment(dirs.data_dir),
            dirs.owner,
            output_file=dirs.state_dir / "archive_probe.out",
            timeout=LOOKUP_TIMEOUT_S + extra_time_for(dirs.data_dir, name),
        )
        yield path
    finally:
        with contextlib.suppress(OSError):
            path.unlink()


async def is_archived_by_cp(config: ServerConfig, archive_command: str, name: str) -> bool:
    """True if archive_command is a cp, and its directory has an identical copy of this file. Backup
    tools need no such check: they accept a file that they already have."""
    is_cp = bool(_COPY.search(archive_command))
    return is_cp and await has_identical_file(config, archive_command, name)


async def has_identical_file(config: ServerConfig, archive_command: str, name: str) -> bool:
    """True if the archive is readable and has an identical copy of this file in pg_wal."""
    command = derive_restore_command(archive_command) or config.restore_command
    with contextlib.suppress(Refused, Unavailable, OSError):
        async with _temporary_copy(config, command, name) as path:
            return await asyncio.to_thread(is_same_wal, path, config.data_dir / "pg_wal" / name)
    return False


def is_same_wal(archived: Path, own: Path) -> bool:
    """True if two files are equal and not empty, ignoring what follows a switch record: a standby
    may move to the next segment without receiving those zeros. Raises OSError."""
    with archived.open("rb") as theirs, own.open("rb") as ours:
        length = os.fstat(theirs.fileno()).st_size
        if not length or length != os.fstat(ours.fileno()).st_size:
            return False
        return common_length(theirs, ours) >= used_length(theirs, length)
