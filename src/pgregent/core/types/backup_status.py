"""What a member knows of the cluster's backups, for `doctor` and the metrics."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True, kw_only=True)
class RepositoryStatus:
    """The condition of one of pgBackRest's repositories. `key` is 1 for repo1."""

    key: int
    last_backup: float | None = None
    """When the newest usable backup ended; 0 if there is none, and None if it is unreadable."""
    gap: str = ""
    """The file that the archive lacks after the newest backup."""
    damaged: str = ""
    """The label of the newest backup, if that has damaged pages."""
    incomplete: tuple[str, ...] = ()
    """The labels of the backups of which files are missing."""
    foreign_timeline: int = 0
    """A timeline that another server has written there."""
    placeholders: tuple[int, ...] = ()
    """The first and the last of the placeholder history files above the newest real timeline."""
    path: str = ""
    """The directory of those files in the repository."""
    wrong_history: int = 0
    """A timeline of this cluster whose history file there is another server's."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RepositoryView:
    """What one member sees in a repository, whatever its role."""

    key: int
    listed_at: float
    newest_backup: float
    """When the cluster's newest backup there ended, usable or not; 0 if there is none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedBackup:
    """The last attempt at a backup of this type, which no later backup has made up for."""

    repository: int
    type: str
    at: float
    error: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupWork:
    """How the primary's own backups and scheduled tests fare."""

    ended_at: float = 0.0
    """When the last attempt at a backup ended."""
    failures: tuple[FailedBackup, ...] = ()
    without_retention: tuple[int, ...] = ()
    """The keys of the repositories in which no retention applied to the last backup."""
    backup_error: str = ""
    """Why the schedule's last attempt has failed, also if it did not get to a repository."""
    test_error: str = ""
    """Why the test that is due has no result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupStatus:
    """One member's report on backups, WAL archiving and restore tests. Times are Unix times: 0
    means never, and None that the member does not know."""

    at: float = 0.0
    """When the member reported this."""
    uses_pgbackrest: bool = False
    last_backup: float | None = None
    """The oldest `last_backup` of the readable repositories."""
    error: str = ""
    """Why one of pgBackRest's repositories could not be read."""
    warnings: tuple[str, ...] = ()
    """What pgBackRest warns about in this member's configuration."""
    last_archived: float | None = None
    last_test: float | None = None
    last_successful_test: float | None = None
    configured: tuple[int, ...] = ()
    """The keys of the repositories in this member's configuration of pgBackRest."""
    repositories: tuple[RepositoryStatus, ...] = ()
    """Only the primary reports these: a standby may not know the newest timeline."""
    views: tuple[RepositoryView, ...] = ()
    """One for each repository in which this member finds the stanza."""
    work: BackupWork = field(default_factory=BackupWork)

    @property
    def awaits_backup(self) -> bool:
        """Whether this member has seen no backup yet, and knows of no fault in reading."""
        has_seen = self.last_backup or any(view.newest_backup for view in self.views)
        return self.uses_pgbackrest and not self.error and not has_seen
