"""Archives the WAL that a stopped server has left, before its agent exits.

A primary's shutdown completes the segment with the last commit, and marks it .ready. The agent runs
archive_command only afterwards, because a postmaster that waits for its archiver would keep another
member from taking over.
"""

import asyncio
from collections import Counter
from dataclasses import dataclass

from pgregent.common.ports.postgres import ArchiveIncomplete
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import FileRunner, Poll
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.problem_kinds import ARCHIVE_GAP
from pgregent.member.server.archive import backlog, lookup, saved_state
from pgregent.member.server.archive.exit_wait import ExitWait, describe
from pgregent.member.server.archive.old_timelines import OldTimelineArchiver
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.saved import incidents
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs import tools
from pgregent.postgres.queries.archive import Status
from pgregent.postgres.wal.control_file import ControlData

FAILING_S = 10.0
RETRY_S = 1.0
"""Seconds for which a failing archive_command is repeated, and between the attempts."""
PARSER_TIMEOUT_S = 10.0


@dataclass(slots=True)
class LastRun:
    """What the agent has learned while the server ran."""

    status: Status | None = None
    may_archive_backlog: bool = False
    """True if the server is a standby whose .ready files are known to belong in the archive."""
    inherited: OldTimelineArchiver | None = None
    """How far the server has got with the files of earlier timelines, if it was the primary."""


async def complete_archive(
    config: ServerConfig,
    control: ControlData,
    files: FileRunner,
    last_run: LastRun,
    wait: ExitWait,
    *,
    has_successor: bool,
) -> None:
    """Archive the files for which this member is responsible. Raises ArchiveIncomplete, Refused,
    Unavailable, OSError."""
    seen = last_run.status
    mode = seen.mode if seen is not None else await _read_parameter(config, "archive_mode")
    if mode == "off":
        return
    if has_successor and mode != "always":
        if left := await asyncio.to_thread(archive_status.ready_files, config):
            wait.report(f"leaving it to the primary to archive {describe(left)}")
        return
    if control.state == "shut down":
        inherited = last_run.inherited
        if inherited is None or inherited.timeline != control.timeline:
            inherited = OldTimelineArchiver(control.timeline, files, lambda: None)
    elif control.state in ("shut down in recovery", "in archive recovery"):
        if mode != "always" and not last_run.may_archive_backlog:
            if left := await asyncio.to_thread(archive_status.ready_files, config):
                why = "the server was stopped before its WAL was known to be the cluster's"
                raise _incomplete(config, describe(left), why)
            return
        inherited = None
    elif has_successor:
        return
    else:
        left = await asyncio.to_thread(archive_status.ready_files, config)
        missing = " and ".join(filter(None, [describe(left), "the current WAL segment"]))
        raise _incomplete(config, missing, "PostgreSQL was not shut down cleanly")
    await _Archiver(config, control, inherited, wait).run(await _read_command(config, seen))


def _incomplete(dirs: Directories, missing: str, why: str) -> ArchiveIncomplete:
    return ArchiveIncomplete(
        f"the WAL archive may lack {missing}: {why}; keep {dirs.data_dir}, and start the agent "
        "again once archiving works"
    )


class _Archiver:
    """Does the work of PostgreSQL's archiver, and that of a new primary's agent."""

    def __init__(
        self,
        config: ServerConfig,
        control: ControlData,
        inherited: OldTimelineArchiver | None,
        wait: ExitWait,
    ) -> None:
        self._config = config
        self._control = control
        self._wait = wait
        self._inherited = inherited
        self._failures = Counter[str]()
        self._lacks_history = False
        self._error = ""

    async def run(self, command: str) -> None:
        """Archive the files that the stopped server has left. Raises ArchiveIncomplete, Refused,
        Unavailable, OSError."""
        config = self._config
        known = await asyncio.to_thread(incidents.current, config.state_dir)
        status, notes = await self._read_status(command)
        if self._inherited is not None:
            await self._inherited.queue_segments_again(config, status, notes)
            self._lacks_history = self._inherited.timeline not in (1, notes.history)
        if status.command and not self._wait.has_stalled:
            work = asyncio.ensure_future(self._archive_all(status, notes))
            try:
                await self._wait.wait(work, config)
            finally:
                work.cancel()
                await asyncio.wait({work})
            if not work.cancelled():
                work.result()
        left = await asyncio.to_thread(archive_status.ready_files, config)
        if left or self._lacks_history:
            missing = describe(left) or "the history files of earlier timelines"
            raise _incomplete(config, missing, self._why_incomplete(status))
        for problem in await asyncio.to_thread(incidents.current, config.state_dir):
            if problem.kind == ARCHIVE_GAP and problem not in known:
                raise ArchiveIncomplete(problem.text)

    def _why_incomplete(self, status: Status) -> str:
        if self._wait.has_stalled:
            return (
                f"no file was archived for {self._config.limits.stop_timeout:g} s (pg_ctl_timeout)"
            )
        if self._wait.is_overdue:
            return "the time for a shutdown is over"
        if not status.command:
            return "archive_library has not archived them, or archive_command is not set"
        return f"archive_command fails: {self._error}"

    async def _read_status(self, command: str) -> tuple[Status, ArchiveState]:
        """Return what the running server would have reported, and the saved state."""
        config = self._config
        control = self._control
        status = Status(
            system_id=control.system_identifier,
            mode="on",
            command=command,
            timeline=control.timeline,
            lsn=control.checkpoint_lsn,
            receive_lsn=0,
            archived_count=0,
            last_archived="",
            archived_recently=True,  # History files are queued only once archiving has worked.
            failing_on="",
            slot_lsn=None,
            free_slots=0,
            segment_size=control.wal_segment_size,
        )
        notes = await asyncio.to_thread(saved_state.read, config.state_dir)
        return status, notes.of_cluster(status.system_id)

    async def _archive_all(self, status: Status, notes: ArchiveState) -> None:
        """Go on until all is archived, the command keeps failing, or the time is over."""
        async for poll in Poll(timeout=FAILING_S, interval=RETRY_S):
            while await self._run_round(status, notes):
                poll.extend()
            left = await asyncio.to_thread(archive_status.ready_files, self._config)
            if self._wait.is_overdue or not (left or self._lacks_history):
                return

    async def _run_round(self, status: Status, notes: ArchiveState) -> bool:
        """Archive the .ready files, and queue the history files. Return True after progress."""
        config = self._config
        waiting = await asyncio.to_thread(archive_status.ready_files, config)
        archived = await self._push(status.command, waiting)
        if self._inherited is not None and self._lacks_history and (archived or not waiting):
            try:
                queued = await self._inherited.queue_history(config, status, notes.history)
            except (Refused, Unavailable) as error:
                self._error = str(error)
            else:
                self._lacks_history = not queued
                return True
        return archived

    async def _push(self, command: str, names: list[str]) -> bool:
        """Return True if one of these files is now archived."""
        config = self._config
        archived = False
        failures = 0
        # A file that is rejected because the archive has it must not block the others.
        for name in sorted(names, key=self._failures.__getitem__):
            if self._wait.is_overdue or failures == backlog.MAX_FAILURES:
                break
            try:
                await backlog.archive_file(config, command, name, tools.LONG_TIMEOUT_S)
            except (Refused, Unavailable) as error:
                if not await lookup.has_identical_file(config, command, name):
                    self._failures[name] += 1
                    self._error = str(error)
                    failures = failures + 1
                    continue
            await asyncio.to_thread(archive_status.mark_done, config, name)
            archived = True
        return archived


async def _read_command(instance: Instance, seen: Status | None) -> str:
    """Return archive_command; empty if archive_library is used. The files may be newer than the
    last query of the server, but may also have a mistake. Raises Refused, Unavailable."""
    try:
        if await _read_parameter(instance, "archive_library", is_optional=True):
            return ""
        return await _read_parameter(instance, "archive_command")
    except Refused, Unavailable:
        if seen is None:
            raise
        return seen.command


async def _read_parameter(instance: Instance, name: str, *, is_optional: bool = False) -> str:
    """Return the value in the server's files; empty for an optional parameter that this version
    lacks. Raises Refused, Unavailable."""
    code, output = await tools.run_postgres(
        instance.bin_dir,
        ("-C", name, *instance.path_arguments),
        instance.owner,
        timeout=time_limit(PARSER_TIMEOUT_S),
    )
    if code and not is_optional:
        raise Unavailable("postgres", f"could not read {name} from the configuration files")
    return output[-1] if output and not code else ""
