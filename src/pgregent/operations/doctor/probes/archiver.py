"""Finds why this member could not archive WAL as the primary. Nothing is written to the archive.

Only pgBackRest and `pgregent wal-archive` are known. Whether an object store or a repository host
accepts writes cannot be found out without writing. pgBackRest 2.45 names only its first repository.

A shell looks at the folders as PostgreSQL's user. So groups, ACLs and read-only mounts count, and a
mount that hangs blocks none of the agent's threads.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pgregent.common.ports.time_limits import time_limit
from pgregent.member.server.archive.directory import INCOMING
from pgregent.member.server.archive.lookup import archive_directory
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.command_line import split_call
from pgregent.postgres.programs import tools
from pgregent.postgres.programs.environment import server_environment

_TIMEOUT_S = 10.0
_PUSH = "archive-push"
_CANNOT_RUN = (126, 127)
"""The exit codes of a shell for a program that is missing. Another probe reports that."""
_ALL = 0
"""The key of a value that applies to each repository without one of its own."""
_VALUE = re.compile(r"(current|default|repo(\d+)): (.+)")
_SAME_FOLDER = 'test "$(cd "$1" && pwd -P)" = "$(cd "$2" && pwd -P)"'
_CHECK = 'check() { test -w "$1" && test -x "$1" || printf "%s\\n" "$1"; }'
_OR_PARENT = """
for folder; do
    while ! test -e "$folder"; do folder=${folder%/*}; folder=${folder:-/}; done
    check "$folder"
done"""
"""A missing folder would be created in the nearest one that exists."""
_OF_VERSION = """
test -d "$1" || exit 0
for folder in "$1/$(cat PG_VERSION)"-*; do
    if test -d "$folder"; then check "$folder"; else check "$1"; fi
done"""
"""A stanza's folder for a major version is created with its first segment."""


class _Rejected(Exception):
    """pgBackRest has failed with this exit code. Its message may quote a secret."""

    def __init__(self, code: int) -> None:
        self.code = code


@dataclass(frozen=True, slots=True)
class _Pgbackrest:
    """`words` are those of archive_command, without the command and the file."""

    dirs: Directories
    words: Sequence[str]

    async def values(self, option: str) -> Mapping[int, str]:
        """Return the option's value for archive-push, by repository. Raises _Rejected."""
        argv = (*self.words, "help", _PUSH, option)
        code, lines = await _shell(self.dirs, 'exec env "$@"', *argv)
        if code:
            raise _Rejected(code)
        # The current value precedes the default, and overrides it.
        found = (_VALUE.fullmatch(line.strip()) for line in reversed(lines))
        return {int(one[2] or _ALL): one[3] for one in found if one}

    async def value(self, option: str) -> str:
        return (await self.values(option)).get(_ALL, "")


async def find_obstacles(dirs: Directories, command: str, system_id: str) -> tuple[str, ...]:
    """Return what would make the archive_command `command` fail. Raises Refused, Unavailable."""
    if directory := archive_directory(command):
        if not await _test(dirs, 'test -d "$1"', directory):
            return (f"{directory} is not a directory",)
        folder = f"{directory}/{system_id}"
        return await _unwritable(dirs, _OR_PARENT, folder, f"{folder}/{INCOMING}")
    if (call := split_call(command)) is None or _PUSH not in call[1]:
        return ()
    program, arguments = call
    options = [one.replace("%%", "%") for one in arguments if one != _PUSH and "%p" not in one]
    pgbackrest = _Pgbackrest(dirs, [*program, *options])
    try:
        return (
            *(await _check_data_path(pgbackrest) if "%p" in arguments else ()),
            *await _check_spool(pgbackrest),
            *await _check_repositories(pgbackrest),
        )
    except _Rejected as error:
        if error.code in _CANNOT_RUN:
            return ()
        return (f"`pgbackrest help {_PUSH}` rejects the options, with exit code {error.code}",)


async def _check_data_path(pgbackrest: _Pgbackrest) -> tuple[str, ...]:
    """Report a pg1-path that is not the data directory, since PostgreSQL passes relative paths."""
    data_dir = str(pgbackrest.dirs.data_dir.absolute())
    path = await pgbackrest.value("pg1-path")
    if path and await _test(pgbackrest.dirs, _SAME_FOLDER, path, data_dir):
        return ()
    return (f"pgBackRest's pg1-path is {path or 'not set'}, but the data is in {data_dir}",)


async def _check_spool(pgbackrest: _Pgbackrest) -> tuple[str, ...]:
    if await pgbackrest.value("archive-async") != "true":
        return ()
    spool = await pgbackrest.value("spool-path")
    locks = await pgbackrest.value("lock-path")
    return await _unwritable(pgbackrest.dirs, _OR_PARENT, f"{spool}/archive", locks)


async def _check_repositories(pgbackrest: _Pgbackrest) -> list[str]:
    """Report unwritable local repositories. The backups' checks report a missing stanza."""
    config = pgbackrest.dirs
    stanza = await pgbackrest.value("stanza")
    paths = await pgbackrest.values("repo-path")
    types = await pgbackrest.values("repo-type")
    hosts = await pgbackrest.values("repo-host")
    found: list[str] = []
    for key in sorted({*paths, *types, *hosts} - {_ALL}) or [_ALL]:
        if _of(types, key) in ("posix", "cifs") and not _of(hosts, key):
            archive = f"{_of(paths, key)}/archive/{stanza}"
            found += await _unwritable(config, _OF_VERSION, archive)
    return found


def _of(values: Mapping[int, str], key: int) -> str:
    return values.get(key, values.get(_ALL, ""))


async def _unwritable(dirs: Directories, choice: str, *arguments: str) -> tuple[str, ...]:
    """Report the unwritable folders among those for which the script `choice` calls `check`."""
    _, folders = await _shell(dirs, f"{_CHECK}\n{choice}", *arguments)
    return tuple(f"PostgreSQL's user cannot write to {one}" for one in dict.fromkeys(folders))


async def _test(dirs: Directories, script: str, *arguments: str) -> bool:
    code, _ = await _shell(dirs, script, *arguments)
    return code == 0


async def _shell(dirs: Directories, script: str, *arguments: str) -> tuple[int, list[str]]:
    """Run a script as PostgreSQL runs archive_command. Return its exit code and its output."""
    lines: list[str] = []
    ended = await tools.run(
        ["/bin/sh", "-c", script, "sh", *arguments],
        owner=dirs.owner,
        timeout=time_limit(_TIMEOUT_S),
        env=server_environment(dirs.owner),
        on_line=lines.append,
        cwd=dirs.data_dir.absolute(),
    )
    return ended.code, lines
