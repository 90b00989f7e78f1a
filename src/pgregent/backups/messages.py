"""The requests of `pgregent backup`, and their answers."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredBackup:
    """`type` is full, diff or incr. Times are Unix times, and `size` is that of the database."""

    label: str
    type: str
    system_id: str
    timeline: int
    started_at: float
    finished_at: float
    size: int
    has_checksum_errors: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Span:
    """It reaches from the end of a backup to the last archived commit, which is None if no commit
    follows the backup. `gap` is the missing segment at which it ends, if the archive continues."""

    timeline: int
    start: str
    last_commit: str | None
    end_lsn: str
    gap: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupTest:
    """`finished_at` is a Unix time. `failure` is empty if the test has succeeded."""

    system_id: str
    member: str
    finished_at: float
    failure: str = ""
    backup: str = ""
    last_commit: str | None = None
    restore_seconds: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupTests:
    last: BackupTest | None = None
    last_success: BackupTest | None = None
