"""Reads and writes the owner's record in pgBackRest's repositories, and in the directory of
`pgregent wal-archive`. Functions block, and raise Refused, Unavailable, OSError."""

import json
from dataclasses import asdict, replace
from pathlib import Path

from pydantic import TypeAdapter

from pgregent.adapters.postgres.archive.lookup import archive_directory
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.decisions.archive_claim import OwnerRecord, Repository
from pgregent.backups.decisions.stanzas import Stanza, StanzaRepository
from pgregent.backups.repositories.stanza import require_call, uses_pgbackrest
from pgregent.core.errors import Refused
from pgregent.utilities.atomic_files import write_file

TIMEOUT_S = 60.0


def has_records(config: ServerConfig) -> bool:
    """True if archive_command writes to an archive that can have a record."""
    return uses_pgbackrest(config) or bool(_directory(config))


async def read_repositories(config: ServerConfig, system_id: str) -> list[Repository]:
    if directory := _directory(config):
        return [_read_directory(Path(directory), system_id)]
    stanzas = await require_call(config).info(timeout=TIMEOUT_S)
    if len(stanzas) != 1:
        raise Refused(f"`pgbackrest info` lists {len(stanzas)} stanzas, expected one")
    return [await _read_stanza(config, stanzas[0], one) for one in stanzas[0].repositories]


async def write_owner(config: ServerConfig, repository: Repository, record: OwnerRecord) -> None:
    text = json.dumps(asdict(record))
    if not _directory(config):
        call = require_call(config)
        await call.write_file(repository.key, repository.path, text, timeout=TIMEOUT_S)
        return
    write_file(Path(repository.path), text, config.owner, mode=0o640)


def _directory(config: ServerConfig) -> str:
    return archive_directory(config.parameters.get("archive_command", ""))


def _read_directory(archive: Path, system_id: str) -> Repository:
    """The record lies beside the WAL, so that it moves with it. The directory may have millions of
    files, so it is not listed: if it exists, it is taken to have WAL of the first timeline."""
    path = archive / system_id / "pgregent-owner.json"
    is_empty = not path.parent.exists()
    return Repository(
        description=f"the archive {path.parent}",
        path=str(path),
        system_id=system_id if archive.is_dir() else "",
        first_timeline=0 if is_empty else 1,
        may_be_unmounted=is_empty,
        record=_parse(path.read_bytes() if path.exists() else None),
    )


async def _read_stanza(config: ServerConfig, stanza: Stanza, found: StanzaRepository) -> Repository:
    """The record lies outside the stanza's directories, which pgBackRest lists and verifies."""
    repository = Repository(
        description=f"the stanza {stanza.name} in repo{found.key}",
        path=f"pgregent/{stanza.name}.json",
        key=found.key,
        is_readable=found.error is None,
    )
    if not found.clusters:
        return repository
    system_id = found.clusters[-1].system_id
    timelines = (backup.timeline for backup in stanza.backups_of(system_id))
    content = await require_call(config).read_file(found.key, repository.path, timeout=TIMEOUT_S)
    return replace(
        repository,
        system_id=system_id,
        first_timeline=min(filter(None, timelines), default=0),
        record=_parse(content),
    )


def _parse(content: bytes | None) -> OwnerRecord | None:
    """A damaged record counts as none, so that the owner writes it again."""
    try:
        return TypeAdapter(OwnerRecord).validate_json(content) if content else None
    except ValueError:
        return None
