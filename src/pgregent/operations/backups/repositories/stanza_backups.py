"""The backups and the archive of a pgBackRest stanza, as the source of a restore."""

import asyncio
import struct
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path

from pgregent.common.utilities.atomic_files import set_owner, write_file
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.route import Backup
from pgregent.operations.backups.repositories.repository import DamagedBackup
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.completeness import Files, check_files
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, Stanza, Tablespace
from pgregent.postgres.pgbackrest.output import UnparsableInfo
from pgregent.postgres.pgbackrest.stanza import segment_size_of
from pgregent.postgres.programs import tools
from pgregent.postgres.wal.intact_records import crc32c


class StanzaBackups:
    """Call `backups` before the other methods. See repository.Repository. Unless `only` is 0, no
    other repository than that one is read."""

    def __init__(self, config: ServerConfig, scratch: Path, call: Call, only: int = 0) -> None:
        self._only = only
        self._config = config
        self._scratch = scratch
        self._call = call
        self._stanza = Stanza(name="", repositories=())
        self._stand_in = asyncio.Lock()
        self.description = "pgBackRest"
        self.warnings = list[str]()

    async def backups(self) -> Sequence[Backup]:
        """List the backups. An unreadable repository is only a warning: another may have one."""
        try:
            stanzas = await self._call.info()
        except UnparsableInfo as error:
            raise Refused(f"{error}; restore it with a bootstrap method") from error
        if len(stanzas) != 1:
            names = ", ".join(stanza.name for stanza in stanzas) or "none"
            raise Refused(f"choose one of pgBackRest's stanzas with --stanza; it has: {names}")
        has_several = len(stanzas[0].repositories) > 1
        stanza = self._stanza = stanzas[0].narrowed_to(self._only) if self._only else stanzas[0]
        if self._only and not stanza.repositories:
            raise Refused(f"--repo: pgBackRest has no repo{self._only}; see `pgbackrest info`")
        self.description = f"pgBackRest's stanza {stanza.name}"
        self.warnings = [
            f"repo{key} is unreadable: {error}" for key, error in stanza.errors.items()
        ]
        if not stanza.listed:
            why = "; ".join(self.warnings) or stanza.status
            raise Refused(f"{self.description} cannot be used: {why}; see `pgbackrest info`")
        own_size = await asyncio.to_thread(self._config.segment_size)
        sizes = {cluster: segment_size_of(stanza, cluster, own_size) for cluster in stanza.clusters}
        return [
            Backup(
                label=found.stored.label,
                system_id=int(found.cluster.system_id),
                major=found.cluster.major,
                segment_size=sizes[found.cluster],
                timeline=found.stored.timeline,
                start_lsn=found.wal.start_lsn,
                end_lsn=found.wal.end_lsn,
                time=datetime.fromtimestamp(found.stored.finished_at, UTC),
                size=found.stored.size,
                has_damaged_pages=found.stored.has_checksum_errors,
                repository=found.repository if has_several else 0,
            )
            for found in stanza.listed
            if found.wal is not None
        ]

    def _listed(self, backup: Backup) -> ListedBackup:
        named = (one for one in self._stanza.listed if one.stored.label == backup.label)
        return next(one for one in named if backup.repository in (0, one.repository))

    async def tablespaces(self, backup: Backup) -> Sequence[Tablespace]:
        listed = self._listed(backup)
        stanza = self._stanza
        stored = stanza.listed_in(listed.repository)
        needed = [one for one in stored if one.stored.label in listed.needed_labels]
        for label, files in (await check_files(self._call, stanza, needed)).items():
            if files is not Files.COMPLETE:
                raise DamagedBackup(backup.name, f"files of {label} are missing")
        return await self._call.tablespaces(stanza.name, listed)

    async def archived(self, backup: Backup) -> ArchivedNames:
        clusters = [c for c in self._stanza.clusters if c.system_id == str(backup.system_id)]
        return await self._call.archived(self._stanza.name, clusters)

    async def fetch(self, backup: Backup, name: str, path: Path) -> None:
        async with self._stand_in:
            place = await self._stand_in_for(backup)
        await self._call.archive_get(name, path, data_dir=place, repository=self._only)

    async def _stand_in_for(self, backup: Backup) -> Path:
        """Return a directory with a control file that has the backup's system identifier:
        archive-get chooses the archive by it. repo-get needs none, but does not decompress."""
        config = self._config
        place = self._scratch / str(backup.system_id)
        control = place / "global" / "pg_control"
        if control.exists():
            return place
        try:
            same = config.major == backup.major
            model = (config.data_dir / "global" / "pg_control").read_bytes() if same else b""
        except OSError, ValueError:
            model = b""
        if (content := _with_system_id(model, backup.system_id)) is None:
            await tools.initdb(
                config.bin_dir,
                place,
                superuser="postgres",
                pwfile=None,
                options=("--no-sync", "--locale=C"),
                owner=config.owner,
            )
            content = _with_system_id(control.read_bytes(), backup.system_id) or b""
        for folder in (place, control.parent):
            folder.mkdir(exist_ok=True)
            set_owner(folder, config.owner)
        write_file(control, content, config.owner, durably=False)
        return place

    def restore_command(self, backup: Backup) -> str:
        return self._call.restore_command(repository=self._only)

    async def copy(
        self, backup: Backup, timeline: int, place: Path, spaces: Mapping[str, Path]
    ) -> None:
        await self._call.restore(
            self._listed(backup), timeline, place, spaces, scratch=self._scratch
        )


def _with_system_id(control: bytes, system_id: int) -> bytes | None:
    """Return a control file with another system identifier; None if it has no valid checksum. The
    checksum's offset depends on the version."""
    for end in range(256, min(512, len(control)), 4):
        if struct.pack("=I", crc32c(control[:end])) == control[end : end + 4]:
            content = struct.pack("=Q", system_id) + control[8:end]
            return content + struct.pack("=I", crc32c(content)) + control[end + 4 :]
    return None
