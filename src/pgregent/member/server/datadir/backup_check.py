"""Chooses the backup that pgBackRest restores for a method, and checks that it is worth restoring.

Such a clone holds all WAL since the backup before it starts. A lack of room for that would
otherwise show only after the whole backup has been downloaded.
"""

import asyncio
import logging
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import replica_backup, room
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.pgbackrest.command_line import is_restore, options
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup
from pgregent.postgres.queries import status as status_queries

log = logging.getLogger("pgregent")


async def choose_backup(
    config: ServerConfig, method: ReplicaMethod, source: Upstream, place: Path
) -> ReplicaMethod:
    """Return `method`, which names a usable backup if it is a call of `pgbackrest restore`. Raises
    Refused if it should not fill `place` for a clone of `source`, and Unavailable."""
    if not is_restore(method.command) or _has_target(method):
        return method
    try:
        stanza = await replica_backup.read_stanza(config, method)
    except Refused as error:
        # The command itself will say what is wrong. It may also be a script of the same name.
        log.warning("could not check the backup that %s restores: %s", method.name, error)
        return method
    if not any(backup.wal for backup in stanza.listed):
        return method  # Early versions of pgBackRest list no LSNs.
    backup = await replica_backup.choose(config, method, stanza, source)
    wants_basebackup = not all(other.command for other in config.cloning.replica_methods)
    if source.host and wants_basebackup and not replica_backup.named_label(method):
        await _check_room(config, backup, source, place)
    return replica_backup.with_backup(method, backup)


def _has_target(method: ReplicaMethod) -> bool:
    given = options(method.command, ("target=", "target$", "type=", "type$"))
    return any(word.startswith("--target") or word == "--type=immediate" for word in given)


async def _check_room(
    config: ServerConfig, listed: ListedBackup, source: Upstream, place: Path
) -> None:
    assert listed.wal is not None
    backup = listed.stored
    async with config.remote_session(source) as conn:
        wal = (await status_queries.observe(conn)).flush_lsn - listed.wal.start_lsn
    free = await asyncio.to_thread(room.spare_bytes, place)
    if wal > min(backup.size, free - backup.size):
        raise Refused(
            f"the backup {backup.label} has {backup.size >> 20} MB, and would need {wal >> 20} MB "
            f"of WAL, with {free >> 20} MB free: pg_basebackup needs less room"
        )
