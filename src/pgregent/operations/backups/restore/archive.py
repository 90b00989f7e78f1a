"""Lists the WAL archive of one cluster, and fetches its files."""

import asyncio
import os
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.timeline_history import HISTORY_NAME
from pgregent.common.utilities.wal_names import timeline_of
from pgregent.operations.backups.decisions.route import ArchiveListing, Backup
from pgregent.operations.backups.repositories.repository import Repository
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.segments import Segment

_CONCURRENT_FETCHES = 4


@dataclass(frozen=True, slots=True)
class Archive(ArchiveListing):
    """A listing, together with the repository that has the files."""

    repository: Repository

    @staticmethod
    async def read(
        repository: Repository, sample: Backup, scratch: Path, names: ArchivedNames | None = None
    ) -> Archive:
        """Fetch an archive's names, unless the caller has listed them, and its history files."""
        names = names or await repository.archived(sample)
        wanted = sorted(filter(HISTORY_NAME.fullmatch, names.others))
        histories: dict[int, bytes] = {}
        for at in range(0, len(wanted), _CONCURRENT_FETCHES):
            batch = wanted[at : at + _CONCURRENT_FETCHES]
            fetches = (repository.fetch(sample, name, scratch / name) for name in batch)
            for error in filter(None, await asyncio.gather(*fetches, return_exceptions=True)):
                raise error
            histories |= {timeline_of(name): (scratch / name).read_bytes() for name in batch}
        return Archive(sample, names, histories, repository)

    async def fetch(self, segment: Segment, path: Path) -> None:
        """Copy a segment to `path`, with zeros from its fork on."""
        await self.repository.fetch(self.sample, segment.name, path)
        if segment.fork:
            with open(os.open(path, os.O_WRONLY | os.O_NOFOLLOW), "wb") as file:  # noqa: ASYNC230
                file.truncate(segment.fork % self.segment_size)
                file.truncate(self.segment_size)
