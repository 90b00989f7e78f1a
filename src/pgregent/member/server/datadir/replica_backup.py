"""Chooses the backup that a replica method's `pgbackrest restore` restores, for a clone, a
repair or a new cluster."""

from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.timeline_history import history_name
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.archive.restore_command import primary_session
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import wal_sizes
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.command_line import (
    SHARED_OPTIONS,
    is_restore,
    options,
    split_words,
    without,
)
from pgregent.postgres.pgbackrest.decisions import usable
from pgregent.postgres.pgbackrest.decisions.lineage import Lineage
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, Stanza
from pgregent.postgres.pgbackrest.stanza import only_stanza, segment_size_of
from pgregent.postgres.pgbackrest.survey import TIMEOUT_S, Surveyor
from pgregent.postgres.programs.tools import CommandFailed
from pgregent.postgres.queries import wal as wal_queries

NO_PRIMARY = Upstream(name="a backup", host="", port=0)
"""The source of a member that has only the repository to go by."""


class NoUsableBackup(Refused):
    """The repositories could be read, but none of their backups can become this standby."""


@contextmanager
def reading_repository() -> Generator[None]:
    """Raise Refused for a repository that does not answer. Unavailable would blame the primary."""
    try:
        yield
    except Unavailable as error:
        raise Refused(f"pgBackRest's repository does not respond: {error.reason}") from error


def call_of(dirs: Directories, method: ReplicaMethod, *more: str) -> Call:
    """Return pgBackRest with the method's shared options, and those that begin with `more`."""
    program, arguments = split_words(method.command) or ([], [])
    return Call(dirs, [*program, *options(arguments, (*SHARED_OPTIONS, *more))])


def spare_restore_command(config: ServerConfig, method: ReplicaMethod) -> str:
    """Return a command for the WAL since the method's backup, if the member has no restore_command.
    That backup counts as usable if its repository has the WAL that the primary has removed."""
    if config.restore_command or not is_restore(method.command):
        return ""
    return call_of(config, method).restore_command()


def named_label(method: ReplicaMethod) -> str:
    """Return the backup that the method names with --set; empty if it names none."""
    labels = (word.partition("=")[2] for word in options(method.command, ("set=", "set$")))
    return next((label for label in labels if label != "latest"), "")


async def read_stanza(dirs: Directories, method: ReplicaMethod) -> Stanza:
    """Return the method's stanza. Raises Refused if it lists no backup while a repository is
    unreadable or not mounted."""
    call = call_of(dirs, method, "repo=", "repo$")
    with reading_repository():
        stanza = only_stanza(await call.info(timeout=time_limit(TIMEOUT_S)))
    faults = filter(None, map(stanza.fault_of, stanza.repositories))
    if not stanza.listed and (fault := next(faults, "")):
        raise Refused(f"pgBackRest could not read its repository: {fault}")
    return stanza


async def choose(
    config: ServerConfig, method: ReplicaMethod, stanza: Stanza, source: Upstream
) -> ListedBackup:
    """Return the newest usable backup of the first repository that has one, or the one that the
    method names. Raises NoUsableBackup, Refused for an unreadable repository, and Unavailable if
    `source` does not answer."""
    call = call_of(config, method)
    own = await (_history_of(config, source) if source.host else _newest_history(call, stanza))
    label = named_label(method)
    refusals: list[NoUsableBackup] = []
    for repository in stanza.repositories:
        backups = stanza.listed_in(repository.key)
        if not (backups := _up_to(label, backups) if label else backups):
            continue
        narrowed = replace(stanza, listed=tuple(backups))
        surveyor = Surveyor(before_changes=True, only_newest=True)
        with reading_repository():
            contents = await surveyor.contents(call, narrowed, repository, own)
        backup = (None if label else usable.newest_candidate(own, contents)) or backups[-1]
        if not (flaw := usable.flaw_of(backup, own, contents)):
            return backup
        text = f"the backup {backup.stored.label} is not usable ({usable.NOTES[flaw]})"
        newest = backups[-1]
        if newest != backup and (newest_flaw := usable.flaw_of(newest, own, contents)):
            text += f", nor is the newest, {newest.stored.label} ({usable.NOTES[newest_flaw]})"
        refusals.append(NoUsableBackup(text, flaw if flaw == usable.OTHER_CLUSTER else ""))
    raise refusals[0] if refusals else NoUsableBackup(f"pgBackRest has no backup {label}".strip())


def with_backup(method: ReplicaMethod, backup: ListedBackup) -> ReplicaMethod:
    """Return the method with options that name `backup`. By itself, pgBackRest takes the newest."""
    program, arguments = split_words(method.command) or ([], [])
    named = (f"--repo={backup.repository}", f"--set={backup.stored.label}")
    return replace(method, command=(*program, *named, *without(arguments, "repo|set")))


async def accepting_damaged_pages(dirs: Directories, method: ReplicaMethod) -> ReplicaMethod:
    """Return the method with the options for such a backup, unless it has decided that itself."""
    if any(word.endswith("checksum-page-error") for word in method.command):
        return method
    added = await call_of(dirs, method).accepting_damaged_pages()
    return replace(method, command=(*method.command, *added))


async def _history_of(config: ServerConfig, source: Upstream) -> usable.OwnHistory:
    """Return what a backup has to lead to. A new standby gets each segment from the archive or else
    from the primary, so the archive needs only those that the primary has removed."""
    async with primary_session(config, source) as primary:
        size = primary.segment_size
        return usable.OwnHistory(
            system_id=str(primary.system_id),
            lineage=Lineage(timeline=primary.timeline, history=primary.history, size=size),
            archived_below=await wal_queries.oldest_segment(primary.conn, size),
        )


async def _newest_history(call: Call, stanza: Stanza) -> usable.OwnHistory:
    """Return what a backup has to lead to if there is no primary to ask: the newest backup, since
    recovery begins its search for later timelines there."""
    newest = next(backup for backup in reversed(stanza.listed) if backup.wal)
    timeline = newest.stored.timeline
    history = b""
    for archive in newest.cluster.archives if timeline > 1 else ():
        path = f"archive/{stanza.name}/{archive}/{history_name(timeline)}"
        with suppress(CommandFailed), reading_repository():
            history = await call.history(newest.repository, path)
    size = segment_size_of(stanza, newest.cluster, wal_sizes.INITDB_DEFAULT)
    assert newest.wal is not None
    return usable.OwnHistory(
        system_id=newest.stored.system_id,
        lineage=Lineage(timeline=timeline, history=history, size=size),
        archived_below=newest.wal.end_lsn // size,
    )


def _up_to(label: str, backups: Sequence[ListedBackup]) -> list[ListedBackup]:
    """Return the backup `label`, after those from which it takes files."""
    needed = next((one.needed_labels for one in backups if one.stored.label == label), ())
    return [one for one in backups if one.stored.label in needed]
