"""What a member knows of the cluster's backups, for `doctor` and the metrics."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupStatus:
    """One member's report on backups, WAL archiving and restore tests. Times are Unix times: 0
    means never, and None that the member does not know."""

    at: float = 0.0
    """When the member reported this."""
    uses_pgbackrest: bool = False
    last_backup: float | None = None
    error: str = ""
    """Why pgBackRest's repository could not be read."""
    last_archived: float | None = None
    last_test: float | None = None
    last_successful_test: float | None = None
