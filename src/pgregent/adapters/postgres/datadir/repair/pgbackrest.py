"""Lets pgBackRest repair a member: `restore --delta` fetches only the files that differ."""

import asyncio
import os
import shutil
import uuid
from dataclasses import replace
from pathlib import Path

from pgregent.adapters.postgres import tablespaces
from pgregent.adapters.postgres.archive import restore_command
from pgregent.adapters.postgres.datadir import pgbackrest_info
from pgregent.adapters.postgres.datadir.pgbackrest_info import Backup
from pgregent.adapters.postgres.process.pgbackrest_call import call_in
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.errors import Refused
from pgregent.ports.postgres import ReplicaMethod, Upstream
from pgregent.utilities.sizes import format_size
from pgregent.utilities.timeline_history import fork_point

_WHOLE_BACKUP = (
    "--type=none",
    "--no-link-all",
    "--reset-link-map",
    "--reset-tablespace-map-all",
    "--reset-db-include",
    "--reset-db-exclude",
    "--archive-mode=preserve",
)
"""Overrides what pgBackRest's configuration may say about the operator's own restores."""


def method_of(command: str) -> ReplicaMethod | None:
    """Return a restore from the repository that this restore_command reads, if it is pgBackRest."""
    if (call := call_in(command)) is None:
        return None
    words = ("env", *call, *_WHOLE_BACKUP, "restore")
    return ReplicaMethod(name="pgBackRest", command=words, gets_parameters=False)


async def why_useless(config: ServerConfig, backup: Backup | None, source: Upstream) -> str:
    """Why this backup cannot become a standby of `source` here; empty if it can. Raises
    Unavailable."""
    if backup is None:
        return "pgBackRest has no backup"
    async with restore_command.primary_session(config, source) as primary:
        wal = (await status_queries.observe(primary.conn)).flush_lsn - backup.start_lsn
    if backup.system_id != primary.system_id:
        return f"the backup {backup.label} is from another cluster or major version"
    fork = fork_point(primary.history, backup.timeline)
    if backup.timeline != primary.timeline and (fork is None or backup.stop_lsn > fork):
        return f"the backup {backup.label} is not in the timeline history of {source.name}"
    if wal > await asyncio.to_thread(_room_for_wal, config):
        return f"the {format_size(wal)} of WAL since the backup {backup.label} do not fit"
    return ""


def _room_for_wal(config: ServerConfig) -> float:
    wal = config.data_dir / "pg_wal"
    try:
        return shutil.disk_usage(wal).free + sum(file.stat().st_size for file in wal.iterdir())
    except OSError:
        return float("inf")  # The repair stops before it fills a disk.


async def with_delta(config: ServerConfig, method: ReplicaMethod, place: Path) -> ReplicaMethod:
    """Return the method with the options that update `place`. The backup has the tablespace
    locations of the member that it was taken from, which differ after a clone. Raises Refused."""
    if (backup := await pgbackrest_info.chosen_backup(config, method.command)) is None:
        raise Refused("pgBackRest has no backup")
    options = [] if "--delta" in method.command else ["--delta"]
    if not any(word.startswith("--tablespace-map") for word in method.command):
        spaces = await pgbackrest_info.tablespaces(config, method.command, backup)
        for oid, theirs in spaces.items():
            options.append(f"--tablespace-map={oid}={_own_location(place, oid, theirs)}")
    return replace(method, command=(*method.command, *options))


def _own_location(place: Path, oid: int, theirs: Path) -> Path:
    """A tablespace that this member lacks gets a new directory, which holds nobody else's files."""
    link = place / "pg_tblspc" / str(oid)
    if link.is_symlink():
        return Path(os.path.realpath(link))
    return tablespaces.without_marker(theirs) / f"{tablespaces.CLONE_MARKER}{uuid.uuid4().hex[:8]}"
