"""What a restore needs from a place that has backups and their WAL archive."""

from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions.route import Backup
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.stanzas import Tablespace
from pgregent.postgres.programs import tools


class DamagedBackup(Refused):
    """This backup cannot be restored, but another may be."""

    def __init__(self, name: str, why: str) -> None:
        super().__init__(f"THE BACKUP {name} IS DAMAGED OR UNREADABLE: {why}", "damaged_backup")
        self.name = name


@contextmanager
def reading(backup: Backup) -> Generator[None]:
    """Blame the backup for a program's error, but not for a crash, a full disk or denied access."""
    try:
        yield
    except tools.CommandFailed as error:
        is_crash = not 0 < error.exit_code < 126
        if is_crash or tools.hint(tools.Result(error.exit_code, (str(error),))):
            raise
        raise DamagedBackup(backup.name, str(error)) from error


class Repository(Protocol):
    """All methods raise Refused, Unavailable. `backup` also selects the cluster's archive."""

    description: str
    warnings: list[str]
    """What `backups` had to leave out, and what cannot be checked."""

    async def backups(self) -> Sequence[Backup]: ...

    async def tablespaces(self, backup: Backup) -> Sequence[Tablespace]:
        """Return the backup's tablespaces. Raises DamagedBackup if it notices missing files."""
        ...

    async def archived(self, backup: Backup) -> ArchivedNames:
        """Return the names of the files in the archive."""
        ...

    async def fetch(self, backup: Backup, name: str, path: Path) -> None:
        """Copy an archived file to `path`."""
        ...

    def restore_command(self, backup: Backup) -> str: ...

    async def copy(
        self, backup: Backup, timeline: int, place: Path, spaces: Mapping[str, Path]
    ) -> None:
        """Restore the backup into the empty `place`, with pg_wal as a directory and the tablespaces
        in `spaces`, by OID, and verify its checksums. It will be recovered along `timeline`."""
        ...


def unreadable(what: str, error: Exception) -> Refused:
    return Refused(f"could not parse {what}: {error!r}; restore it with a bootstrap method")
