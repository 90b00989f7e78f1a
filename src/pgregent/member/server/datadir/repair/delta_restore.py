"""Lets pgBackRest repair a member: `restore --delta` fetches only the files that differ."""

import asyncio
import os
import re
import shutil
import uuid
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.sizes import format_size
from pgregent.member.server.datadir import replica_backup
from pgregent.member.server.datadir.replica_backup import NoUsableBackup
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.command_line import call_in, without
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, Tablespace
from pgregent.postgres.queries import status as status_queries

_OWN_PLACES = (
    "--delta",
    "--no-link-all",
    "--reset-link-map",
    "--reset-tablespace-map-all",
    "--reset-db-include",
    "--reset-db-exclude",
)
"""Overrides the operator's options. pgBackRest would clean the directories that the links of the
backup's own host point to, which here may belong to data that was set aside. With
--force, it would take a damaged file for intact by its size and time."""
_OVERRIDDEN_FLAG = re.compile(r"--(no-|reset-)?(delta|force|link-all)")
_OVERRIDDEN = "link-map|tablespace-map|tablespace-map-all|db-include|db-exclude"


def method_of(command: str) -> ReplicaMethod | None:
    """Return a restore from the repository that this restore_command reads, if it is pgBackRest."""
    if (call := call_in(command)) is None:
        return None
    words = ("env", *call, "--type=none", "--archive-mode=preserve", "restore")
    return ReplicaMethod(name="pgBackRest", command=words, gets_parameters=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    """A backup with which `method` can make this member a standby of `source`."""

    method: ReplicaMethod
    source: Upstream
    backup: ListedBackup
    tablespaces: Sequence[Tablespace]

    def updating(self, place: Path) -> ReplicaMethod:
        """Return the method with the options that update `place` from this backup."""
        named = replica_backup.with_backup(self.method, self.backup)
        return with_delta(named, self.tablespaces, place)


async def choose(config: ServerConfig, method: ReplicaMethod, source: Upstream) -> Choice:
    """Find a usable backup. Raises NoUsableBackup, also if that backup does not suit this member;
    Refused, Unavailable."""
    stanza = await replica_backup.read_stanza(config, method)
    backup = await replica_backup.choose(config, method, stanza, source)
    assert backup.wal is not None
    label = backup.stored.label
    async with config.remote_session(source) as conn:
        wal = (await status_queries.observe(conn)).flush_lsn - backup.wal.start_lsn
        spaces = await status_queries.tablespaces(conn)
    with replica_backup.reading_repository():
        stored = await replica_backup.call_of(config, method).tablespaces(stanza.name, backup)
    oids = {int(space.oid) for space in stored}
    # Recovery would create it at the primary's path of that time, not where this member has it.
    if newer := next((space for space in spaces if space.oid not in oids), None):
        raise NoUsableBackup(f"the tablespace {newer.name} is newer than the backup {label}")
    if wal > await asyncio.to_thread(_room_for_wal, config):
        raise NoUsableBackup(f"the {format_size(wal)} of WAL since the backup {label} do not fit")
    return Choice(method=method, source=source, backup=backup, tablespaces=stored)


def _room_for_wal(dirs: Directories) -> float:
    wal = tablespaces.last_data_dir(dirs) / "pg_wal"
    try:
        return shutil.disk_usage(wal).free + sum(file.stat().st_size for file in wal.iterdir())
    except OSError:
        return float("inf")  # The repair stops before it fills a disk.


def with_delta(method: ReplicaMethod, spaces: Sequence[Tablespace], place: Path) -> ReplicaMethod:
    """Return the method with the options that update `place`. The backup's `spaces` have the
    locations of the member that it was taken from, which differ after a clone."""
    maps = [f"--tablespace-map={space.oid}={_own_location(place, space)}" for space in spaces]
    kept = (w for w in without(method.command, _OVERRIDDEN) if not _OVERRIDDEN_FLAG.match(w))
    return replace(method, command=(*kept, *_OWN_PLACES, *(maps or ["--reset-tablespace-map"])))


def _own_location(place: Path, space: Tablespace) -> Path:
    """Return the member's location of a tablespace, or a new directory if it lacks that one."""
    link = place / "pg_tblspc" / space.oid
    if link.is_symlink():
        return Path(os.path.realpath(link))
    theirs = Path(space.location)
    return tablespaces.without_marker(theirs) / f"{tablespaces.CLONE_MARKER}{uuid.uuid4().hex[:8]}"
