"""Makes sure that a repair destroys no WAL that only this member has."""

import asyncio
from contextlib import suppress
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.wal_names import format_lsn, timeline_of
from pgregent.core.errors import Refused
from pgregent.core.types.register import Position
from pgregent.member.server.datadir import diverged_wal
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby.divergence import divergence_point
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries import wal as wal_queries
from pgregent.postgres.wal.listing import list_wal
from pgregent.postgres.wal.timelines import read_history
from pgregent.postgres.wal.written_end import written_end

_PRIMARY_STATES = ("in production", "shut down", "shutting down", "in crash recovery")


async def save_diverged(
    config: ServerConfig, source: Upstream, *, may_be_only_copy: bool
) -> Path | None:
    """Save this stopped server's WAL that `source` lacks, and return the new directory with it, if
    there is one. Raises Refused if the data must not be overwritten, Unavailable."""
    async with config.remote_session(source) as conn:
        status = await status_queries.observe(conn)
        history = await wal_queries.history(conn, status.timeline)
    if status.in_recovery and config.upstream_cluster is None:
        raise Refused(f"{source.name} is not the primary")
    with file_errors(f"could not read the WAL of {config.data_dir}"):
        fork = await asyncio.to_thread(_find_fork, config, status, history)
    if not fork:
        return None
    if may_be_only_copy:
        raise _needed(config, "may have the only copy of commits that a failover gave up")
    try:
        return await asyncio.to_thread(diverged_wal.save, config, fork)
    except diverged_wal.Incomplete as error:
        raise _needed(config, f"may have the only copy of commits ({error})") from error


def _find_fork(instance: Instance, theirs: status_queries.PgStatus, history: bytes) -> int:
    """Return where this server's WAL leaves that of the source, or else 0."""
    data = instance.data_dir
    control = None
    with suppress(Refused):
        control = instance.control_data()
    if control is None:
        # Without the control file, only the names in pg_wal can be read.
        newest = timeline_of(max(list_wal(data).segments, default="0"))
        same = newest == theirs.timeline and read_history(data, newest) == history
        if not (same and (data / "standby.signal").exists()):
            raise _needed(instance, "has no readable control file, so its WAL cannot be compared")
        return 0
    if control.system_identifier != theirs.system_identifier:
        raise _needed(instance, "belongs to another cluster or major version")
    if control.state in _PRIMARY_STATES and control.timeline == theirs.timeline:
        raise _needed(
            instance, f"has been promoted to timeline {control.timeline}, like the primary"
        )
    # The control file counts if the disk of pg_wal is lost.
    replayed = max(control.min_recovery_end_lsn, control.checkpoint_lsn)
    end = Position(control.newest_timeline, replayed)
    if (data / "pg_wal").exists():
        end = max(end, written_end(data))
    if end.timeline == theirs.timeline and end.lsn > theirs.end_lsn and not theirs.in_recovery:
        raise _needed(instance, f"has WAL up to {format_lsn(end.lsn)}, which the primary lacks")
    ours = read_history(data, end.timeline)
    return divergence_point(end, ours, theirs.timeline, history)


def _needed(dirs: Directories, why: str) -> Refused:
    return Refused(
        f"will not overwrite {dirs.data_dir}, which {why}: reclone the member without "
        "--in-place, or remove that directory yourself",
        "only_copy",
    )
