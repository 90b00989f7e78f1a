"""Chooses where the backups are: as the request says, or else as the member's commands do."""

import shlex
from pathlib import Path

from pgregent.common.ports.replica_methods import BackupBootstrap
from pgregent.core.errors import Refused
from pgregent.member.server.archive.lookup import archive_directory
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import tablespaces
from pgregent.operations.backups.decisions.archiver import archiver
from pgregent.operations.backups.repositories.base_backups import BaseBackups
from pgregent.operations.backups.repositories.repository import Repository
from pgregent.operations.backups.repositories.stanza_backups import StanzaBackups
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.postgres.pgbackrest import calls as pgbackrest
from pgregent.postgres.pgbackrest.command_line import call_in


def _own_sources(config: ServerConfig) -> tuple[list[str] | None, str]:
    """Return the call of pgBackRest, and the directory of `wal-archive`, that the member uses."""
    commands = (
        config.parameters.get("archive_command", ""),
        config.restore_command,
        *(shlex.join(method.command) for method in config.cloning.replica_methods),
    )
    call = next(filter(None, map(call_in, commands)), None)
    return call, next((found for found in map(archive_directory, commands) if found), "")


def is_own_archive(config: ServerConfig, request: RestoreRequest) -> bool:
    """False if the request names another archive than the member's, as for a staging copy."""
    if not request.stanza and not request.archive:
        return True
    # What the member only reads does not count: a staging cluster may read its original's archive.
    if not (writer := archiver(config.parameters)):
        return False
    call, archive = call_in(writer), archive_directory(writer)
    if not call and not archive:
        call, archive = _own_sources(config)
    if not call and not archive:
        return True  # Nobody can tell where the operator's own command writes.
    if request.stanza:
        # A call without --stanza has it from pgBackRest's configuration.
        named = [word for word in call or () if word.startswith("--stanza=")]
        return call is not None and named in ([], [f"--stanza={request.stanza}"])
    return Path(request.archive) == Path(archive)


def repository(config: ServerConfig, request: RestoreRequest, scratch: Path) -> Repository:
    """Return the backups that the request or the configuration names. Raises Refused if none."""
    call, own_archive = _own_sources(config)
    archive = request.archive or own_archive
    if request.stanza or request.repository or (call and not (request.backups or request.archive)):
        words = call or ["pgbackrest"]
        if request.stanza:
            words = pgbackrest.with_stanza(words, request.stanza)
        return StanzaBackups(config, scratch, pgbackrest.Call(config, words), request.repository)
    if request.backups and archive:
        return BaseBackups(config, scratch, request.backups, archive)
    if archive:
        raise Refused(f"the WAL is in {archive}: give the directory of the backups with --backup")
    if request.backups:
        raise Refused(f"{config.name} does not use `wal-archive`: give the archive with --archive")
    raise Refused(
        f"the archive_command, restore_command and create_replica_methods of {config.name} name no "
        "backups: give --stanza for pgBackRest, --backup and --archive, or --method"
    )


def method(config: ServerConfig, request: RestoreRequest) -> BackupBootstrap:
    """Return the bootstrap method that the request names. Raises Refused."""
    found = config.bootstrap.restoration
    if found is None or found.method.name != request.method:
        raise Refused(
            f"--method: bootstrap.method of {config.name} is "
            f"{found.method.name if found else 'not set'}, not {request.method}: set it in the "
            "agent's file, and restart the agent"
        )
    if user := tablespaces.user_of_tablespaces(config):
        raise Refused(
            f"the command of {request.method} could overwrite the tablespaces of {user}: "
            "restore on a member without data, or use --stanza or --backup"
        )
    return found
