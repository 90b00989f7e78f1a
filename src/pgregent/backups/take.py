"""Takes a backup with pgBackRest, which then expires old ones. It works only on the primary."""

import re

from pgregent.adapters.postgres.datadir.recovery import Progress
from pgregent.adapters.postgres.process import tools
from pgregent.adapters.postgres.process.environment import script_environment
from pgregent.adapters.postgres.queries import archive as archive_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.messages import StoredBackup
from pgregent.backups.repositories.mounts import remember_directory, require_new
from pgregent.backups.repositories.repository import READ_TIMEOUT_S, run
from pgregent.backups.repositories.stanza import read_own_stanza, read_stanza, require_call
from pgregent.core.errors import Refused, Unavailable

_COPIED = re.compile(r"DETAIL: .*, (\d+)[.\d]*%\)")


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
        argv = [*require_call(config), "stanza-create"]
        await run(config, argv, "could not create the stanza", timeout=READ_TIMEOUT_S)
    await remember_directory(config, stanza)

    def on_line(line: str) -> None:
        if copied := _COPIED.search(line):
            progress(f"copied {copied[1]}% of the data")

    progress("waiting for the checkpoint with which the backup starts")
    argv = [*require_call(config, "detail"), f"--type={kind}", "backup"]
    env = script_environment(config.owner)
    timeout = tools.LONG_TIMEOUT_S
    ended = await tools.run(argv, owner=config.owner, timeout=timeout, env=env, on_line=on_line)
    if ended.code:
        errors = " ".join(line for line in ended.lines if not re.search("(INFO|DETAIL): ", line))
        raise Unavailable("pgBackRest", f"the backup failed with exit code {ended.code}: {errors}")
    if not (new := [b for b in (await read_stanza(config)).backups if b not in stanza.backups]):
        raise Unavailable("pgBackRest", "the repository does not list the new backup")
    return new[-1]
