"""Takes a backup with pgBackRest, which then expires old ones. It works only on the primary."""

from pgregent.adapters.postgres.datadir.recovery import Progress
from pgregent.adapters.postgres.queries import archive as archive_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.decisions.stanzas import StoredBackup
from pgregent.backups.repositories.mounts import remember_directory, require_new
from pgregent.backups.repositories.stanza import read_own_stanza, read_stanza, require_call
from pgregent.core.errors import Refused, Unavailable


async def take_backup(
    config: ServerConfig, system_id: str, kind: str, progress: Progress
) -> StoredBackup:
    """Create the stanza if the repository is new, and back up. Raises Refused, Unavailable."""
    async with config.local_session() as conn:
        # A copy that does not archive may have its original's system identifier and stanza.
        if (await archive_queries.status(conn)).mode == "off":
            raise Refused(
                f"archive_mode is off on {config.name}, but a backup needs this cluster's own "
                "WAL archive: set it up as docs/backup.md describes"
            )
    if not (stanza := await read_own_stanza(config, system_id)).system_id:
        await require_new(config, stanza)
        progress(f"creating the stanza {stanza.name}")
        await require_call(config).create_stanza()
    await remember_directory(config, stanza)
    progress("waiting for the checkpoint with which the backup starts")
    await require_call(config).backup(kind, progress)
    if not (new := [b for b in (await read_stanza(config)).backups if b not in stanza.backups]):
        raise Unavailable("pgBackRest", "the repository does not list the new backup")
    return new[-1]
