"""Runs pgBackRest's commands.

Use only commands and options that `pgbackrest help` lists: internal ones have been removed before.
The program and its options come from one of the member's commands, usually archive_command.
Functions that run it raise Refused, Unavailable.
"""

import asyncio
import os
import re
import shlex
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.command_line import SHARED_OPTIONS, options, split_call
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.stanzas import (
    ListedBackup,
    Stanza,
    StanzaCluster,
    Tablespace,
)
from pgregent.postgres.pgbackrest.listing import OnSize, measure_listings, read_names
from pgregent.postgres.pgbackrest.output import OWNER_ANNOTATION, parse_info, read_tablespaces
from pgregent.postgres.pgbackrest.output_warnings import split_warnings
from pgregent.postgres.pgbackrest.programs import READ_TIMEOUT_S, run, scratch_dir
from pgregent.postgres.programs import tools
from pgregent.postgres.programs.environment import script_environment

_STANZA_UPGRADE_OPTIONS = (*SHARED_OPTIONS, r"pg\d", "log-", "lock-path")
"""stanza-upgrade accepts more of the options of archive-push."""
_STANZA_UPGRADE_TIMEOUT_S = 300.0
IS_LOCKED = 50
"""The exit code of a command whose lock another one holds."""
_NEEDS_REPOSITORY_HOST = 72
"""The exit code of a command that this version runs only on the repository host."""
_IS_MISSING = 1
"""The exit code of `repo-get --ignore-missing`."""
_ONLY_INTO_THE_NEW_DIRECTORY = (
    "--no-delta",
    "--no-link-all",
    "--reset-link-map",
    "--reset-tablespace-map-all",
    "--reset-db-include",
    "--reset-db-exclude",
    "--archive-mode=preserve",
)
"""Overrides pgBackRest's configuration, which is written for the member's own data directory."""
_RETENTION_OPTIONS = ("full", "full-type", "diff", "archive", "archive-type", "history")
_COPIED = re.compile(r"DETAIL: .*, (\d+)[.\d]*%\)")
_VALUE = re.compile(r"^(?:current|default):(?: |\n +repo1: )(.+)$", re.MULTILINE)
"""With several repositories, pgBackRest 2.55 has a line for each that does not use the default."""


def with_stanza(call: Sequence[str], stanza: str) -> list[str]:
    """Return a result of `call_in` with another stanza."""
    return [*(word for word in call if not word.startswith("--stanza=")), f"--stanza={stanza}"]


def is_archive_push(command: str) -> bool:
    """True if `command` is a plain call of pgBackRest's archive-push."""
    return _split_archive_push(command) is not None


def _split_archive_push(command: str) -> tuple[list[str], list[str]] | None:
    words = split_call(command)
    return words if words is not None and "archive-push" in words[1] else None


@dataclass(frozen=True, slots=True)
class Call:
    """Runs pgBackRest's commands as PostgreSQL's user. `words` is a result of `call_in`."""

    dirs: Directories
    words: Sequence[str]

    async def info(self, *, timeout: float = READ_TIMEOUT_S, failure: str = "") -> list[Stanza]:
        """Run `pgbackrest info`, and return the stanzas. An unreadable repository raises nothing
        here: see `Stanza.errors`. `failure` begins the message if the program fails."""
        output, said = await self._ask(["info", "--output=json"], timeout=timeout, failure=failure)
        stanzas = await asyncio.to_thread(parse_info, output)
        return [replace(stanza, warnings=tuple(said)) for stanza in stanzas]

    async def option(self, name: str) -> str:
        """Return the value that results from pgBackRest's files, variables and arguments. Of the
        repositories, 2.45 shows only the first."""
        text, _ = await self._ask(["help", "info", name])
        if (found := _VALUE.search(os.fsdecode(text))) is None:
            raise Refused(f"`pgbackrest help info {name}` shows no value")
        return found[1]

    async def tablespaces(self, stanza: str, backup: ListedBackup) -> list[Tablespace]:
        manifest = f"backup/{stanza}/{backup.stored.label}/backup.manifest"
        arguments = ["repo-get", f"--repo={backup.repository}", manifest]
        async with self._output(arguments, timeout=READ_TIMEOUT_S) as (output, _):
            return await asyncio.to_thread(read_tablespaces, output)

    async def archived(self, stanza: str, clusters: Iterable[StanzaCluster]) -> ArchivedNames:
        """Return the names of the WAL files that these clusters have archived."""
        parts: list[ArchivedNames] = []
        for cluster in clusters:
            for archive in cluster.archives:
                path = f"archive/{stanza}/{archive}"
                argv = self._argv("repo-ls", f"--repo={cluster.repository}", "--recurse", path)
                parts.append(await self._names(argv))
        return ArchivedNames.union(parts)

    async def archived_in(self, repository: int, directories: Sequence[str]) -> ArchivedNames:
        """Like `archived`, for some directories of an archive. repo-ls takes only one, and its
        filter would still read all of them."""
        calls = (self._argv("repo-ls", f"--repo={repository}", path) for path in directories)
        return await self._names(["/bin/sh", "-c", " && ".join(map(shlex.join, calls))])

    async def entries(self, repository: int, path: str, *, timeout: float) -> list[str]:
        """List a directory, which must not be one of segments. A file has the one entry "."."""
        text, _ = await self._ask(["repo-ls", f"--repo={repository}", path], timeout=timeout)
        return os.fsdecode(text).splitlines()

    async def measure_backups(
        self, stanza: str, repository: int, labels: Sequence[str], on_size: OnSize
    ) -> None:
        """Report what the own files of each of these backups take now, as soon as that is known.
        `info` reads only backup.info. repo-ls takes only one directory."""
        call = shlex.join(self._listing_argv(repository, f"backup/{stanza}/"))
        script = f'for label; do echo "backup $label" && {call}"$label" || exit; done'
        await self._measure(["/bin/sh", "-c", script, "sh", *labels], on_size, lambda _: None)

    async def measure_stanza(
        self, stanza: str, repository: int, on_size: OnSize, on_reached: Callable[[str], object]
    ) -> None:
        """Like `measure_backups`, with one call for all directories that have a manifest. It
        follows no link. `on_reached` gets the name of each entry in the stanza's directory."""
        await self._measure(self._listing_argv(repository, f"backup/{stanza}"), on_size, on_reached)

    def _listing_argv(self, repository: int, path: str) -> list[str]:
        return self._argv("repo-ls", f"--repo={repository}", "--recurse", "--output=json", path)

    async def _measure(
        self, argv: Sequence[str], on_size: OnSize, on_reached: Callable[[str], object]
    ) -> None:
        said = await measure_listings(self.dirs, argv, on_size, on_reached)
        _log_warnings("\n".join(said).encode())

    async def history(self, repository: int, path: str) -> bytes:
        """Return an archived history file, which pgBackRest does not compress."""
        return (await self._ask(["repo-get", f"--repo={repository}", path]))[0]

    async def read_file(self, repository: int, path: str, *, timeout: float) -> bytes | None:
        """Return a small file that is not encrypted; None if there is none."""
        arguments = ["repo-get", f"--repo={repository}", "--raw", "--ignore-missing", path]
        try:
            return (await self._ask(arguments, timeout=timeout))[0]
        except tools.CommandFailed as error:
            if error.exit_code == _IS_MISSING:
                return None
            raise

    async def annotate_owner(
        self, repository: int, label: str, owner: str, *, timeout: float
    ) -> bool:
        """Set `ListedBackup.owner`. Return False if a backup holds the lock. Through a repository
        host, older versions refuse, and the backup stays without it."""
        annotation = f"--annotation={OWNER_ANNOTATION}={owner}"
        arguments = ["annotate", f"--repo={repository}", f"--set={label}", annotation]
        try:
            await self._ask(arguments, timeout=timeout)
        except tools.CommandFailed as error:
            if error.exit_code in (IS_LOCKED, _NEEDS_REPOSITORY_HOST):
                return error.exit_code != IS_LOCKED
            # `info` has just read that file, so it is intact.
            if "unable to load info file" in str(error):
                raise Refused(
                    f"pgBackRest before 2.60 cannot annotate a backup in repo{repository} with the "
                    "cipher of its repository host: upgrade it, or give the members the cipher "
                    "options; until then, only the agent's full backups record the owner"
                ) from error
            raise
        return True

    async def _names(self, argv: Sequence[str]) -> ArchivedNames:
        async with scratch_dir(self.dirs) as scratch:
            output = scratch / "output"
            failure = "`pgbackrest repo-ls` failed"
            await run(self.dirs, argv, failure, output=output, idle=READ_TIMEOUT_S)
            return await read_names(output)

    async def create_stanza(self) -> None:
        await self._ask(["stanza-create"], failure="could not create the stanza")

    async def backup(
        self,
        repository: int,
        kind: str,
        on_copied: Callable[[int], None],
        *,
        may_resume: bool,
        owner: str = "",
    ) -> dict[str, str]:
        """Take a backup of this type, and expire none. `on_copied` gets the percentage. `owner`
        becomes `ListedBackup.owner`, if this version has annotations.

        Return the retention that pgBackRest would have applied, such as {"full": "2"}. It may come
        from a section like [global:backup], which no other command reads. Only the first line of
        the log has the options of every repository.
        """
        retention: dict[str, str] = {}

        def on_line(line: str) -> None:
            if copied := _COPIED.search(line):
                on_copied(int(copied[1]))
            elif "WARN: " in line:
                _log_warnings(line.encode())
            elif "INFO: backup command begin" in line:
                retention.update(re.findall(rf" --repo{repository}-retention-(\S+)=(\S+)", line))

        options = [f"--repo={repository}", f"--type={kind}", "--no-expire-auto"]
        options += [] if may_resume else ["--no-resume"]
        if owner and await self._has_option("backup", "annotation"):
            options.append(f"--annotation={OWNER_ANNOTATION}={owner}")
        ended = await tools.run(
            self._argv(*options, "backup", log_level="detail"),
            owner=self.dirs.owner,
            timeout=tools.LONG_TIMEOUT_S,
            idle=tools.IDLE_TIMEOUT_S,
            env=script_environment(self.dirs.owner),
            on_line=on_line,
        )
        if ended.code:
            errors = " ".join(
                line for line in ended.lines if not re.search("(INFO|DETAIL): ", line)
            )
            raise Unavailable(
                "pgBackRest", f"the backup failed with exit code {ended.code}: {errors}"
            )
        return retention

    async def expires_automatically(self) -> bool:
        text, _ = await self._ask(["help", "backup", "expire-auto"])
        return re.search(rb"^current: (false|n)$", text, re.MULTILINE) is None

    async def expire(self, repository: int, retention: Mapping[str, str]) -> None:
        """Apply `retention`, a result of `backup`, instead of that of the command `expire`."""
        prefix = f"repo{repository}-retention"
        options = (
            f"--{prefix}-{name}={retention[name]}"
            if name in retention
            else f"--reset-{prefix}-{name}"
            for name in _RETENTION_OPTIONS
        )
        await self._ask(
            ["expire", f"--repo={repository}", *options],
            timeout=tools.LONG_TIMEOUT_S,
            failure="the backup is complete, but `pgbackrest expire` failed",
        )

    async def archive_get(
        self, name: str, path: Path, *, data_dir: Path, repository: int = 0
    ) -> None:
        """Copy an archived file to `path`. The control file in `data_dir` selects the archive.
        `repository` 0 means any."""
        argv = self._argv(f"--pg1-path={data_dir}", *_archive_get(repository), name, str(path))
        await run(self.dirs, argv, f"pgBackRest could not fetch {name}", timeout=READ_TIMEOUT_S)

    def restore_command(self, *, repository: int = 0) -> str:
        call = shlex.join(self._argv(*_archive_get(repository)))
        return call.replace("%", "%%") + ' %f "%p"'

    async def restore(
        self,
        backup: ListedBackup,
        timeline: int,
        place: Path,
        spaces: Mapping[str, Path],
        *,
        scratch: Path,
    ) -> None:
        """See `Repository.copy`. `scratch` is a directory that no other restore uses."""
        # Later versions check that the backup leads to the target timeline, by default the latest.
        along = "current" if timeline == backup.stored.timeline else timeline
        argv = self._argv(
            f"--repo={backup.repository}",
            f"--set={backup.stored.label}",
            f"--pg1-path={place}",
            f"--target-timeline={along}",
            *_ONLY_INTO_THE_NEW_DIRECTORY,
            *(f"--tablespace-map={oid}={path}" for oid, path in spaces.items()),
            *([] if spaces else ["--reset-tablespace-map"]),
            *(await self.accepting_damaged_pages() if backup.stored.has_checksum_errors else ()),
            "restore",
        )
        # `restore` empties the spool, but does not document that option. Unlike an argument, a
        # variable that a command does not take is ignored. Since 2.56 it also takes a lock for the
        # whole host, which would keep a repair or another restore from running.
        env = {"PGBACKREST_SPOOL_PATH": str(scratch), "PGBACKREST_LOCK_PATH": str(scratch)}
        failure = f"pgBackRest could not restore {backup.stored.label}"
        said = await run(self.dirs, argv, failure, env=env, idle=tools.IDLE_TIMEOUT_S)
        _log_warnings("\n".join(said).encode())

    async def accepting_damaged_pages(self) -> list[str]:
        """Return the options with which `restore` takes a backup that has damaged pages. Version
        2.60 refuses it by default, although it may be the only one."""
        refuses = await self._has_option("restore", "checksum-page-error")
        return ["--no-checksum-page-error"] if refuses else []

    async def _has_option(self, command: str, name: str) -> bool:
        return f" --{name} ".encode() in (await self._ask(["help", command]))[0]

    def _argv(self, *arguments: str, log_level: str = "off") -> list[str]:
        logging = (f"--log-level-console={log_level}", "--log-level-stderr=warn")
        words = _stanza_as_variable(self.words) if arguments[0].startswith("repo-") else self.words
        return ["env", *words, *logging, *arguments]

    async def _ask(
        self, arguments: Sequence[str], *, timeout: float = READ_TIMEOUT_S, failure: str = ""
    ) -> tuple[bytes, list[str]]:
        """Run a command with little output. Return that output, and the command's warnings."""
        async with self._output(arguments, timeout=timeout, failure=failure) as (output, errors):
            warnings, answer = _log_warnings(await asyncio.to_thread(output.read_bytes))
        return answer, [*warnings, *errors]

    @asynccontextmanager
    async def _output(
        self, arguments: Sequence[str], *, timeout: float, failure: str = ""
    ) -> AsyncGenerator[tuple[Path, list[str]]]:
        """Run a command. Yield the file with its output, which may begin with warnings, and the
        warnings on its standard error."""
        failure = failure or f"`pgbackrest {arguments[0]}` failed"
        async with scratch_dir(self.dirs) as scratch:
            output = scratch / "output"
            argv = self._argv(*arguments)
            said = await run(self.dirs, argv, failure, output=output, timeout=timeout)
            yield output, _log_warnings("\n".join(said).encode())[0]


def _archive_get(repository: int) -> list[str]:
    # Asynchronous fetching would share its spool with the member's own server.
    return ["--no-archive-async", *([f"--repo={repository}"] if repository else []), "archive-get"]


def _stanza_as_variable(call: Sequence[str]) -> Sequence[str]:
    """Return the call with its --stanza as a variable: repo-ls and repo-get need the stanza's
    options, but 2.60 no longer documents that argument for them. It stays behind a program such as
    sudo, which may drop the variable."""
    if Path(call[0]).name != "pgbackrest":
        return call
    given = [word for word in call if word.startswith("--stanza=")]
    variables = (f"PGBACKREST_STANZA={word.partition('=')[2]}" for word in given)
    return [*variables, *(word for word in call if word not in given)]


def _log_warnings(output: bytes) -> tuple[list[str], bytes]:
    """Return the result of `split_warnings`."""
    warnings, answer = split_warnings(output)
    for warning in warnings:
        warn_once(f"pgBackRest warns: {warning}")
    return warnings, answer


async def run_stanza_upgrade(dirs: Directories, archive_command: str) -> None:
    """Run stanza-upgrade as `archive_command` runs archive-push, if it does. Only then does
    pgBackRest accept WAL of another major version or system identifier."""
    if (words := _split_archive_push(archive_command)) is None:
        return
    program, arguments = words
    given = [word for word in options(arguments, _STANZA_UPGRADE_OPTIONS) if "%p" not in word]
    command = shlex.join(["env", *program, *given, "--no-online", "stanza-upgrade"])
    await tools.run_command(
        tools.shell_argv(dirs.data_dir, command, {}),
        tools.data_dir_environment(dirs.data_dir),
        dirs.owner,
        output_file=dirs.state_dir / "stanza-upgrade.log",
        timeout=_STANZA_UPGRADE_TIMEOUT_S,
    )


def support_check_argv(archive_command: str, *, data_dir: Path, work_dir: Path) -> list[str]:
    """Return a command that fails unless pgBackRest supports the stopped cluster in `data_dir`. It
    makes a repository in `work_dir`. It is empty if `archive_command` does not use pgBackRest."""
    if (words := _split_archive_push(archive_command)) is None:
        return []
    return [
        "sh",
        "-c",
        'exec env -i "PATH=$PATH" "$@"',
        "sh",
        words[0][-1],
        "--no-config",
        f"--repo1-path={work_dir}/repo",
        f"--lock-path={work_dir}",
        "--log-level-file=off",
        "--stanza=check",
        f"--pg1-path={data_dir}",
        "--no-online",
        "stanza-create",
    ]


def pod_argv(stanza: str, *arguments: str) -> list[str]:
    """Return a call for a pod of the Helm chart, which prints its progress."""
    return ["pgbackrest", f"--stanza={stanza}", "--log-level-console=info", *arguments]


def pod_info_argv(stanza: str) -> list[str]:
    """Return a call for a pod of the Helm chart, which prints only the input of `parse_info`."""
    quiet = ("--log-level-console=off", "--log-level-stderr=off")
    return ["pgbackrest", f"--stanza={stanza}", *quiet, "--output=json", "info"]
