"""Keeps a restore from giving the cluster the archive of another one.

Unless the operator says that the original is gone, a restore leaves the cluster's archive settings
as they are. That is not enough if the system identifier changes: `wal-archive` and pgBackRest tell
clusters apart by it, so the same settings can then lead into the original's archive.
"""

import json
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.core.errors import Refused
from pgregent.core.types.register import Restore
from pgregent.member.server.archive.lookup import archive_directory
from pgregent.member.server.conf import dry_run, own_archive
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.archiver import archiver, digest
from pgregent.operations.backups.decisions.ownership import (
    Archive,
    Claimant,
    Ownership,
    archive_in,
    judge,
    may_get_system_id,
)
from pgregent.operations.backups.repositories.owner_records import read_directory
from pgregent.postgres.conf.setting_lines import parse_settings
from pgregent.postgres.formats.conf_format import AUTO_CONF, BASE_CONF, POSTGRESQL_CONF
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.command_line import call_in
from pgregent.postgres.pgbackrest.output import UnparsableInfo

_UNKNOWN_OWNER = "could not find out whose stanza archive_command writes to; see `pgbackrest info`"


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
        return parse_settings(file.read_text(errors="replace") if file.exists() else "")

    given = read(POSTGRESQL_CONF) if is_set_aside else {}
    with suppress(ValueError, LookupError, TypeError):
        given |= json.loads(dynamic_config or "")["postgresql"]["parameters"]
    return digest(archiver(read(BASE_CONF) | given | read(AUTO_CONF)))


async def check(
    config: ServerConfig, present_id: str, new_id: str, former: str | None, *, undo: bool
) -> None:
    """Raise Refused if this member could write to another cluster's archive once it has the system
    identifier `new_id`. `former` is from `former_archiver`; None before the backup is restored. An
    undo may return to that archive."""
    command = "" if new_id == present_id else archiver(await own_settings(config))
    if not command or (undo and former == digest(command)):
        return
    if directory := archive_directory(command):
        with file_errors("could not read", name_file=True):
            archive = replace(read_directory(Path(directory), new_id), record=None)
        # The restore begins a timeline after the first.
        verdict = judge(archive, Claimant(system_id=new_id, restored_timeline=2))
        if not verdict.is_ours and not verdict.refuses_wal:
            raise _foreign(f"{archive.description}, which has the WAL of another cluster")
    elif call := call_in(command):
        present = Claimant(system_id=present_id, is_admitted=True)
        for archive in await _read_archives(config, call):
            if judge(archive, present) is Ownership.OTHER_DATA:
                raise _foreign(f"{archive.description}, which belongs to another cluster")
    elif not undo and former in ("", digest(command)):
        raise _foreign("a place that cannot be told from the archive of the backup's cluster")


def _foreign(where: str) -> Refused:
    return Refused(
        f"the restored cluster would archive WAL into {where}. To make a copy, first give "
        "this cluster its own archive, or none: "
        "`pgregent edit-config --pg archive_mode=off --pg archive_command=null`. Only if the "
        "backup's cluster is permanently gone, add --original-is-gone",
        "foreign_archive",
    )


async def owns_stanza(dirs: Directories, command: str, restore: Restore, new_id: str) -> bool:
    """True if `command` writes to a stanza that may be given the system identifier `new_id` after
    `restore`. Raises Refused, Unavailable."""
    if (call := call_in(command)) is None:
        return False
    archives = await _read_archives(dirs, call)
    return may_get_system_id(
        archives, old_id=restore.old_system_id, new_id=new_id, undo=restore.is_undo
    )


async def _read_archives(dirs: Directories, call: list[str]) -> list[Archive]:
    """Raise Refused if any repository is unreadable, because it may be another cluster's."""
    try:
        stanzas = await Call(dirs, call).info(failure=_UNKNOWN_OWNER)
    except UnparsableInfo as error:
        raise Refused(_UNKNOWN_OWNER) from error
    if any(stanza.errors for stanza in stanzas):
        raise Refused(_UNKNOWN_OWNER)
    return [archive_in(stanza, one) for stanza in stanzas for one in stanza.repositories]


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
