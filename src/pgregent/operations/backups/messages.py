"""The requests of `pgregent backup` and of the agents about backups, and their answers."""

from dataclasses import dataclass

from pgregent.common.messages import signing
from pgregent.common.messages.request import Request
from pgregent.operations.jobs.messages import JobState
from pgregent.postgres.pgbackrest.decisions.stanzas import StoredBackup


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


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupList:
    """`system_id` is that of the cluster. `backup list --format json` prints these fields."""

    stanza: str
    system_id: str
    backups: tuple[StoredBackup, ...]
    restorable: tuple[Span, ...]
    tests: BackupTests
    unreadable: tuple[str, ...] = ()
    """The error of each repository whose backups are missing from the list."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ArchivedWal:
    """The archive has the WAL up to `lsn`, unless there is a `failure`."""

    lsn: int
    failure: str


@dataclass(frozen=True, kw_only=True)
class Ticket:
    ticket: str


@dataclass(frozen=True, kw_only=True)
class FetchTicket(Request[Ticket]):
    """A ticket starts one job, and then identifies it. So a replayed request takes no second
    backup, which would make an older one expire."""

    path = signing.BACKUP
    action = "ticket"


@dataclass(frozen=True, kw_only=True)
class BackupJob[A](Request[A]):
    """The base class of the requests that concern the job of a ticket."""

    path = signing.BACKUP

    ticket: str


class ListBackups(BackupJob[JobState[BackupList]]):
    action = "list"


class TakeBackup(BackupJob[JobState[StoredBackup]]):
    """The base class of the requests whose action is one of pgBackRest's types of backup."""


class TakeFullBackup(TakeBackup):
    action = "full"


class TakeDifferentialBackup(TakeBackup):
    action = "diff"


class TakeIncrementalBackup(TakeBackup):
    action = "incr"


TAKE_BACKUP: dict[str, type[TakeBackup]] = {
    kind.action: kind for kind in (TakeFullBackup, TakeDifferentialBackup, TakeIncrementalBackup)
}


class VerifyBackup(BackupJob[JobState[BackupTest]]):
    action = "test"


class ArchiveForTest(BackupJob[JobState[ArchivedWal]]):
    """The member that tests a backup asks the primary to archive its newest WAL."""

    action = "archive"


class CancelBackupJob(BackupJob[JobState[object]]):
    action = "cancel"


@dataclass(frozen=True, kw_only=True)
class ExchangeTests(Request[BackupTests]):
    """An agent sends the newest tests that it knows of, and gets those of the other agent."""

    path = signing.BACKUP
    action = "results"

    last: BackupTest | None = None
    last_success: BackupTest | None = None


@dataclass(frozen=True, kw_only=True)
class Directories:
    directories: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class FetchDirectories(Request[Directories]):
    """An agent asks in which directories the other agent has seen the stanza."""

    path = signing.BACKUP
    action = "directories"
