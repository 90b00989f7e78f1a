"""The operations that run on a member. Each exists from its beginning to its end."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pgregent.core.effects import UpgradeEffect
from pgregent.core.events import AcceptLoss, CutOver, RollBackUpgrade, Switchover, Upgraded
from pgregent.core.types.record import UpgradeReport
from pgregent.core.types.register import Incarnation, SyncSet, Upgrade


@dataclass(slots=True)
class Pause:
    """The attempts to pause the poolers; see core/poolers.py."""

    since: float = float("inf")
    attempts: int = 0
    number: int = 0
    began_at: float = 0.0
    """The current request (0: none), and when it was made."""
    retry_at: float = float("-inf")
    skipped: tuple[str, ...] = ()
    """The poolers that are not waited for, because their watchers are missing."""
    complete: bool = False
    refusal: str = ""


@dataclass(slots=True)
class Shutdown:
    """An operation that shuts PostgreSQL down cleanly, after a checkpoint."""

    since: float
    checkpointed: bool = False
    holding: bool = False
    """Whether the shutdown has begun, so that the entry point holds new connections."""
    ends_sessions: bool = False
    """Whether the operator allows it to end the sessions that keep a pooler from pausing."""
    pause_limit: float = 120.0
    """Seconds after which the poolers resume, even if the operation has not ended."""
    pause: Pause = field(default_factory=Pause)


@dataclass(slots=True, kw_only=True)
class Leaving(Shutdown):
    """The agent was asked to end, alone or with the whole cluster."""

    cluster: bool


@dataclass(slots=True, kw_only=True)
class SwitchingOver(Shutdown):
    """This primary hands over to a standby."""

    request: Switchover
    first_replayed: dict[str, int] = field(default_factory=dict[str, int])
    """Each standby's replay LSN when the switchover began."""
    checkpoints: int = 0
    """How many checkpoints have begun since the candidate was last seen to lag."""
    checkpoint_at: float = 0.0
    checkpoint_lsn: int = 0
    """When, and at which end of WAL, the last checkpoint began."""
    ready_at: float = float("inf")
    """Since when a failback has waited only for its last search for losses."""


@dataclass(slots=True, kw_only=True)
class Restarting(Shutdown):
    """PostgreSQL is stopped and started again."""

    stopped: bool = False


@dataclass(slots=True, kw_only=True)
class Upgrading(Shutdown):
    """This primary leads a major upgrade. `upgrade` and `standbys` are as at its beginning."""

    upgrade: Upgrade
    standbys: SyncSet
    prepared: bool = False
    drained: bool = False
    stopped: bool = False
    result: Upgraded | None = None
    progress: Mapping[str, tuple[int, int]] = field(default_factory=dict[str, tuple[int, int]])
    progressed_at: float = 0.0
    """When pg_upgrade ended, or the `progress` of the standbys that are not ready last changed."""
    enough_at: float = float("inf")
    """When enough standbys had their new clusters."""
    cut_off_since: float = float("inf")
    """Since when it has been waiting for the DCS, which other members reach."""
    failure: str = ""
    """Why the upgrade has to be cancelled."""


@dataclass(slots=True)
class RollingBack:
    """The kept member is about to become the primary of the old version."""

    since: float
    request: RollBackUpgrade
    started: bool = False
    """Whether the start of its server was requested."""


@dataclass(slots=True)
class UpgradeWork:
    """The steps of a major upgrade on any member."""

    effect: UpgradeEffect | None = None
    """The step in progress."""
    failed: UpgradeEffect | None = None
    failure: str = ""
    failures: int = 0
    """The last step if it has failed; why, and how often in succession."""
    report: UpgradeReport | None = None
    concluded: int = 0
    removed: int = 0
    """The upgrades (ids) for which this agent has done ConcludeUpgrade and RemoveOldVersion."""
    rollback: RollingBack | None = None
    rollback_failure: str = ""
    """Why the last rollback was given up."""


@dataclass(slots=True)
class CuttingOver:
    """This member stores a restore, in which it is `member`."""

    since: float
    request: CutOver
    member: Incarnation


@dataclass(slots=True)
class RestoreWork:
    """A member's part in a restore."""

    request: CuttingOver | None = None
    failure: str = ""
    """Why the last request was given up."""
    unrenewed_since: dict[tuple[int, SyncSet], float] = field(
        default_factory=dict[tuple[int, SyncSet], float]
    )
    """Since when nothing can renew an old primary's lease, by restore and sync set."""
    is_emptied: bool = False
    """Whether this member has yet to clone the restored primary. It does so by pg_basebackup: the
    newest backup is usually of the abandoned timeline."""


@dataclass(slots=True)
class Reinitializing:
    """A clone replaces this standby's data. `since`: when the clone was last incomplete."""

    since: float
    from_leader: bool = False


@dataclass(slots=True)
class AcceptingLoss:
    """This standby is made the primary although it lacks commits."""

    since: float
    request: AcceptLoss
    restarts: bool = False
    """Whether PostgreSQL is restarted first, to give up damaged WAL."""
    automatic: bool = False
    """Whether no operator has asked, since asynchronous mode allows this loss."""


@dataclass(slots=True)
class Outcomes:
    """How the last operations ended, for those who wait for them. A failure is empty on success."""

    switchovers: int = 0
    """How many switchovers this agent has ended, whether another primary came of them or not."""
    switchover_failure: str = ""
    restart_failure: str = ""
    accepted_loss_failure: str = ""


@dataclass(slots=True)
class Operations:
    """At most one operation of each kind."""

    leaving: Leaving | None = None
    switchover: SwitchingOver | None = None
    restart: Restarting | None = None
    demotion: Shutdown | None = None
    """This primary shuts down to become the leader of a standby cluster."""
    upgrade: Upgrading | None = None
    reinit: Reinitializing | None = None
    accepted_loss: AcceptingLoss | None = None
    removals: dict[str, float] = field(default_factory=dict[str, float])
    """The members that are being removed, and when deleting their keys was last tried."""
    upgrade_work: UpgradeWork = field(default_factory=UpgradeWork)
    restore_work: RestoreWork = field(default_factory=RestoreWork)
    last: Outcomes = field(default_factory=Outcomes)

    @property
    def shutdowns(self) -> list[Shutdown]:
        """The running operations that shut PostgreSQL down."""
        running = (self.leaving, self.switchover, self.restart, self.demotion, self.upgrade)
        return [operation for operation in running if operation]

    @property
    def holding(self) -> bool:
        """Whether the entry point is to hold new connections for a planned shutdown."""
        return any(operation.holding for operation in self.shutdowns)

    @property
    def cluster_stops(self) -> bool:
        """Whether the agent was asked to end with the whole cluster."""
        return self.leaving is not None and self.leaving.cluster

    @property
    def restart_is_starting(self) -> bool:
        """Whether a restart has stopped PostgreSQL, and has yet to start it."""
        return self.restart is not None and self.restart.stopped
