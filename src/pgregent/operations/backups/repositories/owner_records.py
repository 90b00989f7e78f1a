"""Reads and writes the owner's record: an annotation of pgBackRest's newest full backup, or a file
in the directory of `pgregent wal-archive`. Functions block, and raise Refused, Unavailable,
OSError."""

import json
from dataclasses import asdict, replace
from pathlib import Path

from pydantic import TypeAdapter

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused
from pgregent.member.server.archive.lookup import archive_directory
from pgregent.operations.backups.decisions.ownership import Archive, OwnerRecord, archive_in
from pgregent.postgres.instance import Instance
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.command_line import call_in
from pgregent.postgres.pgbackrest.decisions.stanzas import Stanza, StanzaRepository
from pgregent.postgres.pgbackrest.stanza import require_call, uses_pgbackrest

TIMEOUT_S = 60.0
_RECORDS = TypeAdapter(OwnerRecord)


def has_records(instance: Instance) -> bool:
    """True if archive_command writes to an archive that can have a record."""
    return uses_pgbackrest(instance) or bool(_directory(instance))


def selector(instance: Instance) -> str:
    """Return the part of archive_command that says where the archive is."""
    words = call_in(instance.parameters.get("archive_command", "")) or ()
    return _directory(instance) or " ".join(word for word in words if not word.startswith("--log-"))


async def read_archives(instance: Instance, system_id: str) -> list[Archive]:
    if directory := _directory(instance):
        return [read_directory(Path(directory), system_id)]
    call = require_call(instance)
    stanzas = await call.info(timeout=TIMEOUT_S)
    if len(stanzas) != 1:
        raise Refused(f"`pgbackrest info` lists {len(stanzas)} stanzas, expected one")
    return [await _read_stanza(call, stanzas[0], one) for one in stanzas[0].repositories]


def record_text(record: OwnerRecord) -> str:
    return json.dumps(asdict(record))


async def write_owner(instance: Instance, archive: Archive, record: OwnerRecord) -> bool:
    """Return False if that has to be repeated after a running backup."""
    text = record_text(record)
    if not _directory(instance):
        call = require_call(instance)
        return await call.annotate_owner(archive.key, archive.place, text, timeout=TIMEOUT_S)
    write_file(Path(archive.place), text, instance.owner, mode=0o640)
    return True


def _directory(instance: Instance) -> str:
    return archive_directory(instance.parameters.get("archive_command", ""))


def read_directory(directory: Path, system_id: str) -> Archive:
    """Describe an archive directory, with the record that lies beside its WAL. It may have millions
    of files, so it is not listed: if it exists, it is taken to have WAL of the first timeline."""
    path = directory / system_id / "pgregent-owner.json"
    is_empty = not path.parent.exists()
    return Archive(
        description=f"the archive {path.parent}",
        system_ids=(system_id,) if system_id and directory.is_dir() else (),
        first_timeline=0 if is_empty else 1,
        may_be_unmounted=is_empty,
        record=_parse(path.read_bytes() if path.exists() else None),
        place="" if is_empty else str(path),
        is_in_place=True,
    )


async def _read_stanza(call: Call, stanza: Stanza, repository: StanzaRepository) -> Archive:
    """Describe a repository, with the newest record of its owner. Release 0.5 kept the record in a
    file, which counts while there is none."""
    archive = archive_in(stanza, repository)
    if not repository.clusters:
        return archive
    fulls = [one for one in stanza.listed_in(repository.key) if one.stored.type == "full"][::-1]
    archive = replace(archive, place=fulls[0].stored.label if fulls else "")
    path = f"pgregent/{stanza.name}.json"
    in_file = _parse(await call.read_file(repository.key, path, timeout=TIMEOUT_S))
    for backup in fulls:
        if record := _parse(backup.owner):
            is_newest = backup is fulls[0]
            return replace(archive, record=record, superseded=in_file, is_in_place=is_newest)
    return replace(archive, record=in_file)


def _parse(content: str | bytes | None) -> OwnerRecord | None:
    """Parse a record. A damaged one counts as none, so that the owner writes it again."""
    try:
        return _RECORDS.validate_json(content) if content else None
    except ValueError:
        return None
