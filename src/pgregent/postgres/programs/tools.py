"""Runs initdb, pg_basebackup and other programs: as the unprivileged user if pgregent is root,
with timeouts, and with secrets passed only in files."""

import asyncio
import contextlib
import logging
import os
import re
import select
import shlex
import subprocess
import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import IO

from pgregent.common.utilities.atomic_files import Owner, write_file
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.common.utilities.threads import start_thread
from pgregent.common.utilities.wal_names import format_lsn, parse_lsn, segment_name
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.connections.sql import libpq_options
from pgregent.postgres.formats.conf_format import Upstream, upstream_conninfo
from pgregent.postgres.programs.environment import (
    script_environment,
    server_environment,
    working_directory,
)
from pgregent.postgres.programs.installation import kill, postgres_version, spawn
from pgregent.postgres.programs.progress import POLL_EVERY, activity_counters, family_counters
from pgregent.postgres.system.own_thread import program_niceness

_PROGRESS = re.compile(r"\d+/\d+ kB ")
_LAST_RECORD = re.compile(r"error in WAL record at ([0-9A-F]+/[0-9A-F]+): ")
"""Matches pg_waldump's final error, which names the last valid record."""
OnLine = Callable[[str], object]
_LINES_KEPT = 12
LONG_TIMEOUT_S = 7 * 86400.0
"""The timeout for programs whose work grows with the database, in seconds."""
NO_TIMEOUT_S = 365 * 86400.0
"""For work that grows with the database. It reports its progress, and can be cancelled."""
IDLE_TIMEOUT_S = 3600.0
"""Seconds for which a program may neither print nor use the disk, as in its source's checkpoint."""
_LOOKS_WHILE_IDLE = 100
_KILL_WAIT_S = 5.0
_POLL_MS = 50
_PIPE_BYTES = 1 << 20
"""More than a pipe's capacity, so that one read drains it."""

log = logging.getLogger("pgregent")


class CommandFailed(Refused):
    """The operator's command failed with `exit_code`."""

    def __init__(self, text: str, exit_code: int) -> None:
        super().__init__(text)
        self.exit_code = exit_code


@dataclass(frozen=True, slots=True)
class Result:
    """A program's exit code, and the last lines of its output."""

    code: int
    lines: tuple[str, ...]

    @property
    def output_tail(self) -> str:
        return " | ".join(self.lines) or f"exit code {self.code} and no message"


async def initdb(
    bin_dir: Path,
    data_dir: Path,
    *,
    superuser: str,
    pwfile: Path | None,
    options: Sequence[str] = (),
    owner: Owner | None = None,
) -> None:
    """Create a cluster with UTF8, C.UTF-8 and checksums, unless `options` override them.

    pg_hba.conf is written later. `pwfile` (0600, readable by `owner`) holds the superuser's
    password. Raises Refused, or Unavailable after two minutes, leaving a partial `data_dir`.
    """
    argv = [
        str(bin_dir / "initdb"),
        f"--pgdata={data_dir.absolute()}",
        f"--username={superuser}",
        *([f"--pwfile={pwfile.absolute()}"] if pwfile is not None else []),
        f"--auth={'trust' if pwfile is None else 'scram-sha-256'}",
        "--encoding=UTF8",
        "--locale=C.UTF-8",
        "--data-checksums",
        "--no-instructions",
    ]
    if postgres_version(bin_dir).major >= Since.LOCALE_PROVIDER:
        argv.append("--locale-provider=libc")
    argv += options
    ended = await run(argv, owner=owner, timeout=120.0)
    if ended.code != 0:
        raise Refused(f"initdb of {data_dir} failed: {ended.output_tail}{hint(ended)}")


async def basebackup(
    bin_dir: Path,
    target: Path,
    source: Upstream,
    *,
    options: Sequence[str] = (),
    owner: Owner | None = None,
    idle_timeout: float = IDLE_TIMEOUT_S,
    on_line: OnLine | None = None,
) -> None:
    """Clone `source`, with its WAL, into the absent or empty `target`. `options` take precedence.

    Killed after `idle_timeout` seconds without progress. Raises Refused (disk full, no
    permission) or Unavailable; the caller must then remove `target`.
    """
    argv = [
        str(bin_dir / "pg_basebackup"),
        f"--pgdata={target.absolute()}",
        f"--dbname={tool_conninfo(source, 'pgregent_basebackup')}",
        "--wal-method=stream",
        "--checkpoint=fast",
        # By default pg_basebackup reports only every 10 s what WAL it has. On a busy primary its
        # slot could fall behind by more than max_slot_wal_keep_size, and be lost.
        "--status-interval=1",
        "--no-password",
        "--progress",
        "--verbose",
        *options,
    ]
    ended = await run(
        argv,
        owner=owner,
        timeout=LONG_TIMEOUT_S,
        idle=idle_timeout,
        activity=activity_counters,  # Its child streams WAL even if the copy has stalled.
        on_line=on_line,
    )
    if ended.code != 0:
        text = f"pg_basebackup from {source.host}:{source.port} failed: {ended.output_tail}"
        if remedy := hint(ended):
            raise Refused(text + remedy)
        raise Unavailable("postgres", text)


async def has_backup_end(
    bin_dir: Path, data_dir: Path, timeline: int, start: int, owner: Owner | None
) -> bool:
    """True if WAL is complete from a primary's backup start to its end. Raises Unavailable."""
    record = re.compile(r"desc: BACKUP_END (\w+/\w+)")
    found = set[int]()

    def on_line(line: str) -> None:
        found.update(map(parse_lsn, record.findall(line)))

    options = ("--rmgr=XLOG", f"--timeline={timeline}", f"--start={format_lsn(start)}")
    argv = [str(bin_dir / "pg_waldump"), f"--path={data_dir.absolute() / 'pg_wal'}", *options]
    await run(argv, owner=owner, timeout=LONG_TIMEOUT_S, on_line=on_line)
    return start in found


async def last_record(bin_dir: Path, folder: Path, start: int, last: int, size: int) -> int:
    """Return the LSN of the last valid WAL record. pg_waldump, run as the current user, checks
    every record from `start` through segment number `last` of timeline 1 in `folder`. `size` is the
    segment size. Raises Refused, Unavailable."""
    segments = (segment_name(1, start // size, size), segment_name(1, last, size))
    options = ("--quiet", f"--path={folder.absolute()}", f"--start={format_lsn(start)}")
    argv = [str(bin_dir / "pg_waldump"), *options, *segments]
    ended = await run(argv, owner=None, timeout=LONG_TIMEOUT_S, read_only=True)
    found = _LAST_RECORD.search(ended.output_tail)
    if found is None:
        raise Unavailable(
            "postgres", f"pg_waldump did not find the end of WAL: {ended.output_tail}"
        )
    return parse_lsn(found[1])


def data_dir_environment(data_dir: Path) -> dict[str, str]:
    """Return variables that name the data directory, overriding pgBackRest's own configuration."""
    return dict.fromkeys(("PGDATA", "PGBACKREST_PG1_PATH"), str(data_dir.absolute()))


def shell_argv(data_dir: Path, command: str, placeholders: Mapping[str, str]) -> list[str]:
    """Return the argv that runs an archive_command or restore_command as PostgreSQL does: in a
    shell, in the data directory. `placeholders` has the values for %p and the like."""
    found = re.sub("%(.)", lambda one: {"%": "%", **placeholders}.get(one[1], one[0]), command)
    return ["/bin/sh", "-c", f"cd {shlex.quote(str(data_dir.absolute()))} && {{ {found}\n}}"]


async def run_command(
    argv: Sequence[str],
    env: Mapping[str, str],
    owner: Owner | None,
    *,
    output_file: Path,
    timeout: float = 3600.0,
    idle: float | None = None,
    pass_fds: Sequence[int] = (),
) -> None:
    """Run the operator's command in the agent's working directory, with `env` added to the
    environment (an empty value removes a variable). Raises Refused on failure, Unavailable on
    timeout. A failed command's output may contain secrets, so it goes only to a file (0600)."""
    given = {**script_environment(owner), **env}
    full_env = {name: value for name, value in given.items() if value or name not in env}
    cwd = working_directory(owner)
    ended = await run(
        argv, owner=owner, timeout=timeout, idle=idle, env=full_env, cwd=cwd, pass_fds=pass_fds
    )
    if ended.code != 0:
        write_file(output_file, "".join(f"{line}\n" for line in ended.lines))
        text = f"{argv[0]} failed with exit code {ended.code}; its output is in {output_file}"
        raise CommandFailed(text, ended.code)


async def run_postgres(
    bin_dir: Path,
    arguments: Sequence[str],
    owner: Owner | None,
    *,
    timeout: float,
    idle: float | None = None,
    env: Mapping[str, str] | None = None,
    statements: str = "",
    on_line: OnLine | None = None,
) -> tuple[int, tuple[str, ...]]:
    """Run `postgres` with `statements` as input, and return its exit code and last lines. Raises
    Refused, or Unavailable if it was killed after `timeout` seconds."""
    argv = [str(bin_dir / "postgres"), *arguments]
    full_env = {**server_environment(owner), "LC_ALL": "C", **(env or {})}
    stdin = statements.encode()
    ended = await run(
        argv, owner=owner, timeout=timeout, idle=idle, env=full_env, stdin=stdin, on_line=on_line
    )
    return ended.code, ended.lines


def tool_conninfo(source: Upstream, application_name: str) -> str:
    # Under a member's name the WAL stream of a backup could acknowledge commits.
    options = {**source.options, "options": libpq_options()}
    return upstream_conninfo(replace(source, application_name=application_name, options=options))


def hint(ended: Result) -> str:
    """Return the remedy for a failure that is this host's, to append to its message."""
    output = ended.output_tail
    if "could not create shared memory segment" in output:
        return "; the kernel has no shared memory segment left: see `ipcs -m` and kernel.shmmni"
    if "No space left on device" in output or "Disk quota exceeded" in output:
        return "; the disk is full: free some space and try again"
    if "Permission denied" in output or "Operation not permitted" in output:
        return "; check the owner and permissions of these directories"
    return ""


async def run(
    argv: Sequence[str],
    *,
    owner: Owner | None,
    timeout: float,
    idle: float | Callable[[], float] | None = None,
    activity: Callable[[int], object] = family_counters,
    env: Mapping[str, str] | None = None,
    on_line: OnLine | None = None,
    stdin: bytes = b"",
    cwd: Path = Path("/"),
    pass_fds: Sequence[int] = (),
    read_only: bool = False,
) -> Result:
    """Run a program. Raises Unavailable after `timeout` seconds, or after `idle` seconds in which
    it prints nothing, and the `activity` of its pid stays the same."""
    # Not asyncio's subprocesses: uvloop's do not switch users.
    loop = asyncio.get_running_loop()
    started = heard = loop.time()
    lines: deque[str] = deque(maxlen=_LINES_KEPT)

    def handle_line(line: str) -> None:
        nonlocal heard
        heard = loop.time()
        if not _PROGRESS.match(line):
            lines.append(line)
        if on_line is not None:
            on_line(line)

    process: subprocess.Popen[bytes] | None = None
    niceness = program_niceness.get()
    is_abandoned = False

    def start_and_follow() -> int:
        nonlocal process
        process = spawn(
            argv, owner, env, stdin, cwd, pass_fds=pass_fds, read_only=read_only, niceness=niceness
        )
        if is_abandoned:
            kill(process)
        return _forward_output(process, partial(loop.call_soon_threadsafe, handle_line))

    # The start waits for the program's disk, and the program may run for days.
    ended = start_thread(start_and_follow, "program")
    counters: object = None
    try:
        while not ended.done():
            patience = idle() if callable(idle) else idle or timeout
            until = min(started + timeout, heard + patience)
            if loop.time() >= until:
                raise _killed(argv, lines, ran=loop.time() - started, idle=loop.time() - heard)
            left = until - loop.time()
            pause = max(POLL_EVERY, patience / _LOOKS_WHILE_IDLE)
            await asyncio.wait({ended}, timeout=left if idle is None else min(left, pause))
            if idle is not None and process is not None and not ended.done():
                with contextlib.suppress(OSError):
                    found = await asyncio.to_thread(activity, process.pid)
                    if found != counters:
                        heard = loop.time()
                        counters = found
        return Result(ended.result(), tuple(lines))
    finally:
        log.debug("%s ran for %.0f ms", Path(argv[0]).name, (loop.time() - started) * 1000)
        if not ended.done():
            is_abandoned = True
            if process is not None:
                kill(process)
            try:
                await asyncio.wait({ended}, timeout=_KILL_WAIT_S)
            finally:
                ended.cancel()


def _killed(argv: Sequence[str], lines: Iterable[str], *, ran: float, idle: float) -> Unavailable:
    waited = f"after {ran:.0f} s, the last {idle:.0f} s of them without progress"
    return Unavailable("postgres", f"{Path(argv[0]).name} was killed {waited}: {' | '.join(lines)}")


def _forward_output(process: subprocess.Popen[bytes], on_line: OnLine) -> int:
    """Forward the process's output and return its exit code, without waiting for its children."""
    output = process.stdout
    rest = b""
    assert output is not None
    readable = select.poll()
    readable.register(output, select.POLLIN)
    ended = False
    while not ended:
        ended = process.poll() is not None
        if readable.poll(0 if ended else _POLL_MS):
            if not (chunk := os.read(output.fileno(), _PIPE_BYTES)):
                output.close()
                break
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                on_line(line.decode("utf-8", "replace").strip())
    else:
        threading.Thread(target=_discard, args=(output,), daemon=True).start()
    if rest:
        on_line(rest.decode("utf-8", "replace").strip())
    return process.wait()


def _discard(output: IO[bytes]) -> None:
    """Read to the end: a closed pipe would kill the process that writes to it."""
    with output:
        while os.read(output.fileno(), _PIPE_BYTES):
            pass
