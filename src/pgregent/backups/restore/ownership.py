"""Keeps a restored cluster from writing to the archive of another cluster.

Unless the operator says that the original is gone, a restore leaves the cluster's archive settings
as they are. That is not enough if the system identifier changes: `wal-archive` and pgBackRest tell
clusters apart by it, so the same settings can then lead into the original's archive.
"""

import hashlib
import json
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from pgregent.adapters.postgres.archive.lookup import archive_directory
from pgregent.adapters.postgres.conf import auto_conf, dry_run, own_archive
from pgregent.adapters.postgres.conf_format import AUTO_CONF, BASE_CONF, POSTGRESQL_CONF
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.repositories.pgbackrest import call_in
from pgregent.backups.repositories.repository import READ_TIMEOUT_S, run, scratch_dir
from pgregent.core.errors import Refused
from pgregent.core.types.register import Restore
from pgregent.utilities.atomic_files import list_dir

_UNREADABLE_REPOSITORY = 99


async def own_settings(config: ServerConfig) -> dict[str, str]:
    """Return the archive settings of the member's next start, from all of its files."""
    found = dict(await dry_run.effective_values(config, own_archive.UNSET))
    if "archive_mode" not in found:
        raise Refused(
            "PostgreSQL cannot read this member's configuration, so its archive is not known: "
            "correct what `pgregent doctor` reports"
        )
    return found


def archiver(settings: Mapping[str, object]) -> str:
    """Return the library or command that archives WAL; empty if none does."""
    if str(settings.get("archive_mode", "off")).lower() in ("off", "false", "no", "0"):
        return ""
    return str(settings.get("archive_library") or settings.get("archive_command") or "")


def former_archiver(place: Path, dynamic_config: str | None, *, is_set_aside: bool) -> str:
    """Return a digest of the `archiver` that the data in `place` had; empty if none is known.
    Recovery has replaced the postgresql.conf of a backup."""

    def read(name: str) -> dict[str, str]:
        file = place / name
        return auto_conf.parse_settings(file.read_text(errors="replace") if file.exists() else "")

    given = read(POSTGRESQL_CONF) if is_set_aside else {}
    with suppress(ValueError, LookupError, TypeError):
        given |= json.loads(dynamic_config or "")["postgresql"]["parameters"]
    return _digest(archiver(read(BASE_CONF) | given | read(AUTO_CONF)))


def _digest(command: str) -> str:
    """A command may contain a secret, so it does not leave the agent."""
    return command and hashlib.sha256(" ".join(command.split()).encode()).hexdigest()


async def check(
    config: ServerConfig, present_id: str, new_id: str, former: str | None, *, undo: bool
) -> None:
    """Raise Refused if this member could write to another cluster's archive once it has the system
    identifier `new_id`. `former` is from `former_archiver`; None before the backup is restored."""
    command = "" if new_id == present_id else archiver(await own_settings(config))
    if not command or (undo and former == _digest(command)):
        return
    if directory := archive_directory(command):
        is_foreign = bool(list_dir(Path(directory, new_id)))
        where = f"{Path(directory, new_id)}, which has the WAL of another cluster"
    elif call := call_in(command):
        is_foreign = any(ids[-1] != present_id for ids in await _stanza_owners(config, call))
        where = "a stanza of pgBackRest that belongs to another cluster"
    else:
        is_foreign = not undo and former in ("", _digest(command))
        where = "a place that cannot be told from the archive of the backup's cluster"
    if is_foreign:
        raise Refused(
            f"the restored cluster would archive WAL into {where}. To make a copy, first give "
            "this cluster its own archive, or none: "
            "`pgregent edit-config --pg archive_mode=off --pg archive_command=null`. Only if the "
            "backup's cluster is permanently gone, add --original-is-gone",
            "foreign_archive",
        )


async def _stanza_owners(config: ServerConfig, call: list[str]) -> list[list[str]]:
    """Return the system identifiers that the stanza has had in each repository, oldest first."""
    failure = "could not find out whose stanza archive_command writes to; see `pgbackrest info`"
    argv = ["env", *call, "--log-level-console=off", "--output=json", "info"]
    owners: dict[object, list[str]] = {}
    async with scratch_dir(config) as scratch:
        await run(config, argv, failure, output=scratch / "info", timeout=READ_TIMEOUT_S)
        try:
            for stanza in json.loads((scratch / "info").read_bytes()):
                if any(r["status"]["code"] == _UNREADABLE_REPOSITORY for r in stanza["repo"]):
                    raise Refused(failure)
                for db in sorted(stanza["db"], key=lambda db: db["id"]):
                    owners.setdefault(db["repo-key"], []).append(str(db["system-id"]))
        except (ValueError, LookupError, TypeError) as error:
            raise Refused(failure) from error
    return list(owners.values())


async def owns_stanza(config: ServerConfig, command: str, restore: Restore, new_id: str) -> bool:
    """True if `command` writes to a stanza that was this cluster's until `restore`. For an undo,
    the old data must have had that stanza too. Raises Refused, Unavailable."""
    return (call := call_in(command)) is not None and all(
        ids[-1] == restore.old_system_id and (new_id in ids or not restore.is_undo)
        for ids in await _stanza_owners(config, call)
    )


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
