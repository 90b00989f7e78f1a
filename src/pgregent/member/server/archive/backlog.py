"""Archives the WAL that a former primary had not archived yet when it became a standby.

With archive_mode = on a standby archives nothing, and removes those segments at its next
restartpoints. The new primary archives them too (see `old_timelines`), but it may not have all of
them. It goes first, so that two hosts never write one file.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager

from pgregent.common.periodic.work import Work
from pgregent.common.utilities.wal_names import segment_number
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.archive import lookup, saved_state, spool
from pgregent.member.server.archive.restore_command import COMMAND_S
from pgregent.member.server.process import archiver
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.programs import tools
from pgregent.postgres.queries import archive as archive_queries

PAUSES = Backoff(first=5.0, limit=60.0, steady=6)
"""After a round with a failure."""
MAX_FAILURES = 3
"""Failures after which a round ends: the archive may be down."""

Connection = Callable[[], AbstractAsyncContextManager[sql.Connection]]


class OwnCommand:
    """Runs archive_command for one file at a time. A run outlasts the cancellation of its caller,
    because a command that is killed may leave a truncated file in the archive."""

    def __init__(self) -> None:
        self._task: asyncio.Task[None] | None = None
        self._command = self._name = ""

    async def archive(self, config: ServerConfig, command: str, name: str) -> None:
        """Archive the file, and mark it as archived. Raises Refused, Unavailable, OSError."""

        async def run() -> None:
            await archive_file(config, command, name, COMMAND_S)
            await asyncio.to_thread(archive_status.mark_done, config, name)

        if self._task is not None:
            await asyncio.wait({self._task})
        self._command = command
        self._name = name
        task = self._task = asyncio.create_task(run())
        task.add_done_callback(lambda _: task.cancelled() or task.exception())
        await asyncio.wait({task})
        if not task.cancelled():
            task.result()

    async def finish(self, config: ServerConfig) -> None:
        """Wait for the running command, and kill it after `stop_timeout`."""
        if (task := self._task) is None or task.done():
            return
        if not (await asyncio.wait({task}, timeout=config.limits.stop_timeout))[0]:
            task.cancel()
            await asyncio.wait({task})
            await asyncio.to_thread(archiver.report_killed, config, self._command, self._name)


async def archive(
    config: ServerConfig, connection: Connection, work: Work, own: OwnCommand
) -> None:
    """Run archive_command for each .ready file, until none is left or the standby is promoted."""
    failures = Counter[str]()
    while waiting := await asyncio.to_thread(archive_status.ready_files, config):
        with work.attempt():
            async with connection() as conn:
                command = await archive_queries.standbys_archive_command(conn)
            if command is None:
                return
            waiting = await asyncio.to_thread(_passed_by_primary, config, waiting)
            tried = len(failures)
            try:
                # A file that is rejected because the archive has it must not block the others.
                names = sorted(waiting, key=failures.__getitem__)
                await _push(config, command, names, failures, own)
            finally:
                if len(failures) > tried:
                    work.forget_failures()  # The next round may get to files that were not tried.
        await asyncio.sleep(max(PAUSES.first, work.pause_left))


def _passed_by_primary(config: ServerConfig, names: list[str]) -> list[str]:
    """Return the files that the primary will not archive any more, because it has done so or lacks
    them. A standby cluster's upstream may need the files first. Blocks. Raises OSError."""
    if config.upstream_cluster is not None:
        return names
    watermark = saved_state.read(config.state_dir).watermark

    def is_passed(name: str) -> bool:
        size = (config.data_dir / "pg_wal" / name).stat().st_size
        return segment_number(name, size) < watermark

    return [name for name in names if not archive_status.is_segment(name) or is_passed(name)]


async def _push(
    config: ServerConfig, command: str, names: list[str], failures: Counter[str], own: OwnCommand
) -> None:
    """Archive these files, until MAX_FAILURES have failed. Raises the last failure: Refused,
    Unavailable, OSError."""
    errors: list[Exception] = []
    for name in names:
        try:
            await own.archive(config, command, name)
        except (Refused, Unavailable) as error:
            failures[name] += 1
            errors.append(error)
            if len(errors) == MAX_FAILURES:
                break
    if errors:
        raise errors[-1]


async def archive_file(config: ServerConfig, command: str, name: str, timeout: float) -> None:
    """Run archive_command in the data directory, like PostgreSQL, unless it is known that the
    archive has the file. Raises Refused, Unavailable."""
    if await lookup.is_archived_by_cp(config, command, name):
        return
    argv = tools.shell_argv(config.data_dir, command, {"p": f"pg_wal/{name}", "f": name})
    env = {"PGPASSFILE": str(config.passfile), "PGDATA": str(config.data_dir.absolute())}
    env |= spool.synchronous_environment(command)
    output = config.state_dir / "archive_command.out"
    await tools.run_command(argv, env, config.owner, output_file=output, timeout=timeout)
