"""Fetches WAL from the archive with restore_command, and completes a restored backup with it.

restore_command is not passed to PostgreSQL. PostgreSQL would also replay WAL that an old primary
archived after the current timeline's fork, and its WAL would keep growing while the member votes.
The agent runs the command instead, and only for files on the current primary's timeline history. At
a fork it takes the newest timeline's segment, which also has the earlier WAL.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.timeline_history import fork_point, is_stub
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs import tools
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries import wal as wal_queries
from pgregent.postgres.wal import segments, timelines
from pgregent.postgres.wal.control_file import backup_start
from pgregent.postgres.wal.segment_files import (
    MAX_PART,
    NewSegment,
    extra_time,
    install_segment,
)

COMMAND_S = 300.0
NO_RESTART_POINT = "0" * 24
"""The value of %r. PostgreSQL also passes this name if nothing may be removed from the archive."""
NOT_FOUND_CODES = (1, 74)
"""The exit codes for a missing file: 1 from cp, pgBackRest and Barman, 74 from WAL-G."""


class NotArchived(Refused):
    """restore_command reported that the file is not in the archive."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Lineage:
    """A timeline of the cluster `system_id`, and its history file."""

    system_id: int
    timeline: int
    history: bytes
    segment_size: int

    def segment_name(self, number: int) -> str:
        """Return the name of the file with all WAL of this lineage in segment `number`."""
        return timelines.segment_in_history(self.history, self.timeline, number, self.segment_size)


@dataclass(frozen=True, slots=True, kw_only=True)
class Primary(Lineage):
    """A session on the primary, and the primary's lineage."""

    name: str
    conn: sql.Connection


@asynccontextmanager
async def primary_session(config: ServerConfig, source: Upstream) -> AsyncGenerator[Primary]:
    """Connect to `source`. Raises Unavailable, also if it is not a primary."""
    async with config.remote_session(source) as conn:
        status = await status_queries.observe(conn)
        if status.in_recovery:
            raise Unavailable("postgres", f"{source.name} is not the primary yet")
        history = await wal_queries.history(conn, status.timeline)
        size = status.wal_segment_size
        yield Primary(
            system_id=status.system_identifier,
            timeline=status.timeline,
            history=history,
            segment_size=size,
            name=source.name,
            conn=conn,
        )


async def complete_backup(
    config: ServerConfig, data_dir: Path, source: Upstream, spare_command: str = ""
) -> None:
    """Add all WAL since the start of the backup in `data_dir`, from the archive or else from
    `source`. `spare_command` comes last: unlike the operator's restore_command, it may be too slow
    to catch up with a busy primary. Raises Refused, Unavailable."""
    async with primary_session(config, source) as primary:
        number = await asyncio.to_thread(_prepare_backup, config, data_dir, primary)
        size = primary.segment_size
        while (end := (await status_queries.observe(primary.conn)).flush_lsn) > number * size:
            name = primary.segment_name(number)
            try:
                path = await fetch(config, data_dir, name)
                await asyncio.to_thread(install, config, path, name, primary)
            except Refused as error:
                # The primary may still lose WAL that it has not flushed.
                flushed = min(end - number * size, size)
                if not await download(config, primary, data_dir / "pg_wal" / name, flushed):
                    if not spare_command:
                        raise Refused(f"{source.name} has removed {name}, and {error}") from error
                    spare = replace(config, restore_command=spare_command)
                    path = await fetch(spare, data_dir, name)
                    await asyncio.to_thread(install, config, path, name, primary)
            number += 1


async def download(
    dirs: Directories, primary: Primary, path: Path, length: int, *, archived: bool = False
) -> bool:
    """Install the first `length` bytes of the primary's segment as `path`, which has the same name.
    Return False if the primary has removed the segment. Raises Refused, Unavailable."""
    name = path.name
    size = primary.segment_size
    with await asyncio.to_thread(NewSegment, path, dirs.owner) as segment:
        for start in range(0, length, MAX_PART):
            count = min(MAX_PART, length - start)
            part = await wal_queries.read_wal(primary.conn, name, start, count)
            if not part:
                return False
            await asyncio.to_thread(segment.write, start, part)
        await asyncio.to_thread(segment.install, size, primary.system_id, archived=archived)
    return True


def check_backup(instance: Instance, data_dir: Path, system_id: int) -> tuple[int, int]:
    """Return the backup's start LSN and timeline. Raises Refused if it is from another cluster."""
    start = backup_start(data_dir)
    found = instance.control_data(data_dir).system_identifier
    if found != system_id:
        raise Refused(
            f"the backup is from another cluster: it has system identifier {found}, expected "
            f"{system_id}",
            "other_cluster",
        )
    return start


def _prepare_backup(instance: Instance, data_dir: Path, primary: Primary) -> int:
    """Write the primary's history files into the backup, and return the backup's first segment.
    Raises Refused if the backup is not on the primary's timeline history."""
    start, timeline = check_backup(instance, data_dir, primary.system_id)
    fork = fork_point(primary.history, timeline)
    if timeline != primary.timeline and (fork is None or start > fork):
        raise Refused(
            f"the backup starts at {format_lsn(start)} on timeline {timeline}, which is not in the "
            f"timeline history of {primary.name}: take a new backup"
        )
    write_history(instance, data_dir, primary)
    return start // primary.segment_size


def write_history(dirs: Directories, data_dir: Path, lineage: Lineage) -> None:
    """Write the history files that recovery needs to find the timeline. Raises Refused."""
    if not is_stub(lineage.history):
        timelines.write_history_chain(data_dir, lineage.timeline, lineage.history, dirs.owner)


async def fetch(
    config: ServerConfig, data_dir: Path, name: str, *, timeout: float = COMMAND_S
) -> Path:
    """Run restore_command for one file, and return its path. Raises Refused, Unavailable."""
    if not config.restore_command:
        raise Refused("postgresql.recovery_conf.restore_command is not set")
    path = data_dir.absolute() / "pg_wal" / "RECOVERYXLOG"
    path.unlink(missing_ok=True)
    placeholders = {"f": name, "p": str(path), "r": NO_RESTART_POINT}
    try:
        await tools.run_command(
            tools.shell_argv(data_dir, config.restore_command, placeholders),
            tools.data_dir_environment(data_dir),
            config.owner,
            output_file=config.state_dir / "restore_command.out",
            timeout=timeout + extra_time_for(data_dir, name),
        )
    except Refused as error:
        absent = isinstance(error, tools.CommandFailed) and error.exit_code in NOT_FOUND_CODES
        kind = NotArchived if absent else Refused
        raise kind(f"restore_command failed for {name}: {error}") from error
    return path


def extra_time_for(data_dir: Path, name: str) -> float:
    """Return the extra seconds that fetching `name` may take if it is large. Raises Refused."""
    return 0.0 if name.endswith(".history") else extra_time(segments.segment_size(data_dir))


def install(dirs: Directories, path: Path, name: str, lineage: Lineage) -> None:
    """Install the file that was fetched to `path` as the segment `name`. Raises Refused."""
    install_segment(path, path.with_name(name), dirs.owner, lineage.system_id, archived=True)
