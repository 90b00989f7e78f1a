"""The requests of `pgregent restore`, and their answers."""

from collections.abc import Mapping
from dataclasses import dataclass

from pgregent.common.messages import signing
from pgregent.common.messages.request import Request, Started
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.jobs.messages import Done, JobState


@dataclass(frozen=True, slots=True, kw_only=True)
class RestorePlan:
    """What a restore would do. With a bootstrap method, what is not known before its command has
    run is empty or 0."""

    request: RestoreRequest
    source: str
    """Where the backups are, in words."""
    backup: str = ""
    """The backup's label, with its repository if there are several."""
    backup_time: str = ""
    size: int = 0
    system_id: str = ""
    timeline: int = 0
    """The timeline to recover along."""
    newest_timeline: int = 0
    """The highest timeline in the archive."""
    target: Mapping[str, str] = frozendict()
    """PostgreSQL's parameters for the target; none for the end of the archive."""
    last_archived_commit: str = ""
    """The time of the last commit on `timeline`, if the archive has one after the backup's start,
    and the target is a time or the end."""
    warnings: tuple[str, ...] = ()
    damaged: Mapping[str, str] = frozendict()
    """The backups that are passed over, each with its message."""
    other_major: int = 0
    """The major version of the data if the member runs another one, and else 0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UndoPlan:
    """The directory `old_data` is what an undo would go back to."""

    old_data: str
    system_id: str = ""
    size: int = 0
    archiver: str | None = None
    """See `CheckMember.archiver`."""
    warnings: tuple[str, ...] = ()
    other_major: int = 0
    """See `RestorePlan.other_major`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedData:
    """Describes the recovered data directory."""

    size: int = 0
    archiver: str | None = None
    """See `CheckMember.archiver`."""
    system_id: str
    timeline: int
    end_lsn: str
    last_commit: str | None
    has_dynamic_config: bool
    warnings: tuple[str, ...]
    other_major: int = 0
    """See `RestorePlan.other_major`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberState:
    busy: bool
    """Another command is waiting for a preparation on this member."""
    old_data: str
    """The directory that the last restore has set aside; empty if there is none."""
    has_leftovers: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ArchiveOutcome:
    """`failure` is empty if the WAL is archived."""

    failure: str
    code: str = ""


@dataclass(frozen=True, kw_only=True)
class RestoreStep[A](Request[A]):
    """The base class of the requests. An option that chooses the backup or the recovery target
    belongs in `RestoreRequest`."""

    path = signing.RESTORE

    run: str
    """Identifies the command."""
    after: int
    """The ID of the cluster's last restore, or 0. The request is refused once that has changed."""
    stopped: tuple[str, ...]
    """The unreachable members on which PostgreSQL is stopped, according to the operator."""
    undo: bool = False
    original_is_gone: bool = False


@dataclass(frozen=True, kw_only=True)
class RecoveryStep[A](RestoreStep[A]):
    """The base class of the requests that concern the backup."""

    wanted: RestoreRequest

    def backup_request(self) -> RestoreRequest | None:
        """Return what to restore, or None for an undo."""
        return None if self.undo else self.wanted


@dataclass(frozen=True, kw_only=True)
class PlanRestore(RecoveryStep[JobState[RestorePlan | UndoPlan]]):
    action = "plan"

    may_change_version: bool = False
    """The command has every member check the data. Agents refuse a command that does not."""


class PrepareRestore(RecoveryStep[JobState[PreparedData]]):
    """Recover the data beside the member's data directory."""

    action = "prepare"


class FetchMemberState(RestoreStep[MemberState]):
    action = "status"


class CancelPreparation(RestoreStep[Started]):
    """End the preparation of this command, or one that no command waits for."""

    action = "cancel"


class DiscardLeftovers(RestoreStep[JobState[Done]]):
    action = "discard"


@dataclass(frozen=True, kw_only=True)
class ArchiveWal(RestoreStep[JobState[ArchiveOutcome]]):
    action = "archive"

    checkpoint: bool = False
    before: bool = False
    """The cut-over is still to come, so pgBackRest's stanza stays as it is."""


@dataclass(frozen=True, kw_only=True)
class CheckMember(RestoreStep[JobState[Done]]):
    """The job fails if the member has no room for a clone of `size` bytes, or would archive its
    WAL into another cluster's archive once it has this `system_id`."""

    action = "check"

    system_id: str
    size: int
    archiver: str | None = None
    """A digest of the way in which the restored data archived its WAL. It is empty if the data
    does not tell, and None before the backup is restored."""
    other_major: int = 0
    """Unless this is 0, the job also fails if the member cannot run this major version."""


@dataclass(frozen=True, kw_only=True)
class StartCutOver(RestoreStep[Started]):
    """Replace the cluster by the data that is prepared on `timeline`. No other request changes
    data that is in use."""

    action = "cut-over"

    timeline: int
