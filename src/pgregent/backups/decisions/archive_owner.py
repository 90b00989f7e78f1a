"""Keeps a cluster from writing to the archive of another cluster.

Unless the operator says that the original is gone, a restore leaves the cluster's archive settings
as they are. That is not enough if the system identifier changes: `wal-archive` and pgBackRest tell
clusters apart by it, so the same settings can then lead into the original's archive.
"""

import hashlib
from collections.abc import Mapping, Sequence

from pgregent.backups.decisions.stanzas import Stanza
from pgregent.core.errors import Refused

UNKNOWN_OWNER = "could not find out whose stanza archive_command writes to; see `pgbackrest info`"


def archiver(settings: Mapping[str, object]) -> str:
    """Return the library or command that archives WAL; empty if none does."""
    if str(settings.get("archive_mode", "off")).lower() in ("off", "false", "no", "0"):
        return ""
    return str(settings.get("archive_library") or settings.get("archive_command") or "")


def digest(command: str) -> str:
    """A command may contain a secret, so it does not leave the agent."""
    return command and hashlib.sha256(" ".join(command.split()).encode()).hexdigest()


def may_back_up(stanza: Stanza, system_id: str) -> bool:
    """True if the stanza is this cluster's, or has not been created yet."""
    return stanza.system_id in ("", system_id)


def needs_check(command: str, former: str | None, *, undo: bool) -> bool:
    """True if `command` could write to a foreign archive after the system identifier has changed.
    `former` is the digest of the command that the restored data had. An undo may return to it."""
    return bool(command) and not (undo and former == digest(command))


def check_directory(directory: str, *, has_files: bool) -> None:
    """Raise Refused if `wal-archive` has WAL of the new system identifier in `directory`."""
    if has_files:
        raise _foreign(f"{directory}, which has the WAL of another cluster")


def check_stanza(stanzas: Sequence[Stanza], present_id: str) -> None:
    """Raise Refused unless the stanza is new or this cluster's in every repository."""
    if any(ids[-1] != present_id for ids in _owners(stanzas)):
        raise _foreign("a stanza of pgBackRest that belongs to another cluster")


def check_other_command(command: str, former: str | None, *, undo: bool) -> None:
    """Raise Refused unless the backup's cluster is known to have had another command. `former` is
    empty if its command is unknown, and None until the backup has been restored."""
    if not undo and former in ("", digest(command)):
        raise _foreign("a place that cannot be told from the archive of the backup's cluster")


def may_upgrade_stanza(stanzas: Sequence[Stanza], *, old_id: str, new_id: str, undo: bool) -> bool:
    """True if the stanza was this cluster's until the restore. For an undo, the old data must have
    had that stanza too. Raises Refused."""
    return all(ids[-1] == old_id and (new_id in ids or not undo) for ids in _owners(stanzas))


def _owners(stanzas: Sequence[Stanza]) -> list[list[str]]:
    """Return the system identifiers that the stanza has had in each repository, oldest first.
    Raises Refused if any repository is unreadable, because it may be another cluster's."""
    owners: dict[int, list[str]] = {}
    for stanza in stanzas:
        if stanza.errors:
            raise Refused(UNKNOWN_OWNER)
        for cluster in stanza.clusters:
            owners.setdefault(cluster.repository, []).append(cluster.system_id)
    return list(owners.values())


def _foreign(where: str) -> Refused:
    return Refused(
        f"the restored cluster would archive WAL into {where}. To make a copy, first give "
        "this cluster its own archive, or none: "
        "`pgregent edit-config --pg archive_mode=off --pg archive_command=null`. Only if the "
        "backup's cluster is permanently gone, add --original-is-gone",
        "foreign_archive",
    )
