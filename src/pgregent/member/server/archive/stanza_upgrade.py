"""Lets pgBackRest's stanza accept the WAL of an upgraded or restored cluster."""

from pgregent.core.errors import Refused
from pgregent.member.server.archive.admission import load_admission
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.calls import is_archive_push, run_stanza_upgrade


async def upgrade_stanza(dirs: Directories, archive_command: str) -> None:
    """Upgrade the stanza of `archive_command`, if that has one. Raises Refused, Unavailable."""
    if not is_archive_push(archive_command):
        return
    if (admission := load_admission(dirs.state_dir)) and admission.foreign_key:
        raise Refused(
            "the stanza belongs to another cluster, which could no longer archive: give this "
            "cluster its own, or if that one is gone, run `pgbackrest stanza-upgrade` yourself",
            "foreign_archive",
        )
    await run_stanza_upgrade(dirs, archive_command)
