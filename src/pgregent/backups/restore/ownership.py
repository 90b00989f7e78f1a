"""Reads the archive settings and the archives that `decisions/archive_owner.py` judges."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

from pgregent.adapters.postgres.archive.lookup import archive_directory
from pgregent.adapters.postgres.conf import auto_conf, dry_run, own_archive
from pgregent.adapters.postgres.conf_format import AUTO_CONF, BASE_CONF, POSTGRESQL_CONF
from pgregent.adapters.postgres.process.pgbackrest_call import call_in
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.decisions import archive_owner
from pgregent.backups.decisions.archive_owner import archiver
from pgregent.backups.decisions.stanzas import Stanza
from pgregent.backups.repositories.pgbackrest import Call
from pgregent.backups.repositories.pgbackrest_output import UnparsableInfo
from pgregent.core.errors import Refused
from pgregent.core.types.register import Restore
from pgregent.utilities.atomic_files import list_dir


async def own_settings(config: ServerConfig) -> dict[str, str]:
    """Return the archive settings of the member's next start, from all of its files."""
    found = dict(await dry_run.effective_values(config, own_archive.UNSET))
    if "archive_mode" not in found:
        raise Refused(
            "PostgreSQL cannot read this member's configuration, so its archive is not known: "
            "correct what `pgregent doctor` reports"
        )
    return found


def former_archiver(place: Path, dynamic_config: str | None, *, is_set_aside: bool) -> str:
    """Return a digest of the `archiver` that the data in `place` had; empty if none is known.
    Recovery has replaced the postgresql.conf of a backup."""

    def read(name: str) -> dict[str, str]:
        file = place / name
        return auto_conf.parse_settings(file.read_text(errors="replace") if file.exists() else "")

    given = read(POSTGRESQL_CONF) if is_set_aside else {}
    with suppress(ValueError, LookupError, TypeError):
        given |= json.loads(dynamic_config or "")["postgresql"]["parameters"]
    return archive_owner.digest(archiver(read(BASE_CONF) | given | read(AUTO_CONF)))


async def check(
    config: ServerConfig, present_id: str, new_id: str, former: str | None, *, undo: bool
) -> None:
    """Raise Refused if this member could write to another cluster's archive once it has the system
    identifier `new_id`. `former` is from `former_archiver`; None before the backup is restored."""
    command = "" if new_id == present_id else archiver(await own_settings(config))
    if not archive_owner.needs_check(command, former, undo=undo):
        return
    if directory := archive_directory(command):
        path = Path(directory, new_id)
        archive_owner.check_directory(str(path), has_files=bool(list_dir(path)))
    elif call := call_in(command):
        archive_owner.check_stanza(await _read_stanzas(config, call), present_id)
    else:
        archive_owner.check_other_command(command, former, undo=undo)


async def owns_stanza(config: ServerConfig, command: str, restore: Restore, new_id: str) -> bool:
    """True if `command` writes to a stanza that may be given the system identifier `new_id` after
    `restore`. Raises Refused, Unavailable."""
    if (call := call_in(command)) is None:
        return False
    stanzas = await _read_stanzas(config, call)
    return archive_owner.may_upgrade_stanza(
        stanzas, old_id=restore.old_system_id, new_id=new_id, undo=restore.is_undo
    )


async def _read_stanzas(config: ServerConfig, call: list[str]) -> list[Stanza]:
    try:
        return await Call(config, call).info(failure=archive_owner.UNKNOWN_OWNER)
    except UnparsableInfo as error:
        raise Refused(archive_owner.UNKNOWN_OWNER) from error


def inherited(dynamic_config: str, *, archive: bool, others: bool) -> str:
    """Return a backup's dynamic configuration in JSON, with or without its `archive` settings and
    its `others`."""
    sections = ("postgresql", "parameters", "recovery_conf")
    names = (*own_archive.UNSET, "restore_command")

    def is_kept(key: str) -> bool:
        return key in sections or (archive if key.lower() in names else others)

    def kept(section: dict[str, Any]) -> dict[str, Any]:
        return {key: value for key, value in section.items() if is_kept(key)}

    try:
        return json.dumps(json.loads(dynamic_config, object_hook=kept))
    except ValueError:
        return "{}"
