"""The requests of `pgregent restore`, and their answers."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pgregent.backups.restore.request import RestoreRequest


@dataclass(frozen=True, slots=True, kw_only=True)
class RestorePlan:
    """What a restore would do. `dataclasses.asdict` gives JSON. With a bootstrap method, what is
    not known before its command has run is empty or 0."""

    request: RestoreRequest
    source: str
    """Where the backups are, in words."""
    backup: str = ""
    backup_time: str = ""
    size: int = 0
    system_id: str = ""
    timeline: int = 0
    """The timeline to recover along."""
    newest_timeline: int = 0
    """The highest timeline in the archive."""
    target: Mapping[str, str] = field(default_factory=dict[str, str])
    """PostgreSQL's parameters for the target; none for the end of the archive."""
    last_archived_commit: str = ""
    """The time of the last commit on `timeline`, if the archive has one after the backup's start,
    and the target is a time or the end."""
    warnings: tuple[str, ...] = ()
    damaged: Mapping[str, str] = field(default_factory=dict[str, str])
    """The backups that are passed over, each with its message."""
