"""The state of planned operations, such as a switchover. Each object exists while its operation
runs."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pgregent.core.effects import FindLosses, UpgradeEffect
from pgregent.core.events import (
    AcceptLoss,
    CutOver,
    LossesFound,
    RollBackUpgrade,
    Switchover,
    Upgraded,
)
from pgregent.core.reasons import Reason
from pgregent.core.types.record import UpgradeReport
from pgregent.core.types.register import Incarnation, SyncSet, Upgrade


@dataclass(slots=True, kw_only=True)
class Pause:
    """The primary's attempts to pause the connection poolers before a planned shutdown; see
    core/routing/poolers.py."""

    since: float = float("inf")
    attempts: int = 0
    number: int = 0
    began_at: float = 0.0
    """When the current request to pause the poolers was made. `number` identifies it (0: none)."""
    retry_at: float = float("-inf")
    skipped: tuple[str, ...] = ()
    """The connection poolers whose pause a planned shutdown does not wait for, because the
    processes that control them (watchers) are missing."""
    complete: bool = False
    refusal: str = ""


@dataclass(slots=True, kw_only=True)
class Shutdown:
    """An operation that shuts PostgreSQL down cleanly, after a checkpoint."""

    since: float
    checkpointed: bool = False
    holding: bool = False
    """Whether the shutdown has begun, so that the entry point holds new connections."""
    ends_sessions: bool = False
    """Whether the operator allows this shutdown to end the sessions that keep a connection pooler
    from pausing."""
    pause_limit: float = 120.0
    """Seconds after which the poolers resume, even if the operation has not ended."""
    pause: Pause = field(default_factory=Pause)


@dataclass(slots=True, kw_only=True)
class Leaving(Shutdown):
    """A shutdown of the agent and its server. `cluster` says whether the whole cluster is
    stopping."""

    cluster: bool
    keeps_role: bool = False
    """Whether this primary comes back, so that it does not switch over."""


@dataclass(slots=True, kw_only=True)
class SwitchingOver(Shutdown):
    """The progress of a switchover from this primary, or standby leader, to a standby."""

    request: Switchover
    first_replayed: dict[str, int] = field(default_factory=dict[str, int])
    """Each standby's replay LSN when the switchover began."""
    checkpoints: int = 0
    """How many checkpoints this switchover has begun since the standby to be promoted was last seen
    to lag."""
    checkpoint_at: float = 0.0
    checkpoint_lsn: int = 0
    """The primary's end of WAL when the switchover's last checkpoint began, at `checkpoint_at`."""
    is_checked: bool = False
    """Whether a first search has found nothing that the switchover must not destroy."""
    ready_at: float = float("inf")
    """When the switchover became ready, except for a last search for what it would destroy."""


@dataclass(slots=True)
class LossSearch:
    """The last search for what a switchover would destroy, and the last result."""

    search: FindLosses | None = None
    found: LossesFound | None = None


@dataclass(slots=True, kw_only=True)
class Restarting(Shutdown):
    """The progress of a planned restart of this member's PostgreSQL. `stopped` means that only the
    start remains."""

    stopped: bool = False


@dataclass(slots=True, kw_only=True)
class Upgrading(Shutdown):
    """A major upgrade that this primary leads. `upgrade` and `standbys` hold the register's upgrade
    entry and the synchronous standby set from when the upgrade began."""

    upgrade: Upgrade
    standbys: SyncSet
    prepared: bool = False
    drained: bool = False
    stopped: bool = False
    result: Upgraded | None = None
    progress: Mapping[str, tuple[int, int]] = frozendict()
    progressed_at: float = 0.0
    """When pg_upgrade ended, or the `progress` of the standbys that are not ready last changed."""
    enough_at: float = float("inf")
    """When enough standbys had built their data directories for the new version; inf: not yet."""
    cut_off_since: float = float("inf")
    """Since when this upgrading primary has been waiting for the DCS although other members reach
    it."""
    failure: str = ""
    """Why the upgrade has to be cancelled."""


@dataclass(slots=True)
class RollingBack:
    """A rollback of a major upgrade: this member, which kept the old version's data, is about to
    become the primary."""

    since: float
    request: RollBackUpgrade
    started: bool = False
    """Whether the agent has requested the start of the old version's PostgreSQL."""


@dataclass(slots=True, kw_only=True)
class UpgradeWork:
    """This member's progress in a major upgrade: the running step, the last failure, and what is
    done."""

    effect: UpgradeEffect | None = None
    """The step of a major upgrade that is running on this member, such as pg_upgrade; else None."""
    failed: UpgradeEffect | None = None
    failure: str = ""
    failures: int = 0
    """How many times in a row the upgrade step `failed` has failed. `failure` gives the reason."""
    report: UpgradeReport | None = None
    concluded: int = 0
    """The id of the last major upgrade after which this agent has gathered planner statistics and
    prepared the WAL archive for the new version."""
    removed: int = 0
    """The id of the last upgrade for which this agent has removed the old version's data."""
    rollback: RollingBack | None = None
    rollback_failure: str = ""
    """Why the last attempt to roll back a major upgrade was given up."""


@dataclass(slots=True)
class CuttingOver:
    """The decisive step of a restore: this member is writing to the register that its restored data
    replaces the cluster's. `member` is the new identity under which it will be the primary."""

    since: float
    request: CutOver
    member: Incarnation


@dataclass(slots=True)
class RestoreWork:
    """This member's progress in `pgregent restore`, which replaces the whole cluster's data with a
    backup."""

    request: CuttingOver | None = None
    failure: str = ""
    """Why this member gave up the last request to switch the cluster to restored data."""
    unrenewed_since: dict[tuple[int, SyncSet], float] = field(
        default_factory=dict[tuple[int, SyncSet], float]
    )
    """Since when the primary from before a restore has been unable to renew its lease, by restore
    id and synchronous standby set."""
    is_emptied: bool = False
    """Whether this member has yet to clone the restored primary. It does so by pg_basebackup: the
    newest backup is usually of the abandoned timeline."""


@dataclass(slots=True, kw_only=True)
class Reinitializing:
    """A `reinit` in progress: a new base backup replaces this standby's data. `since` is the last
    time at which that backup was still incomplete."""

    since: float
    from_leader: bool = False
    in_place: bool = False
    overwrites: bool = False
    """Whether the data will be repaired in place, which `keep_data` can also cause."""


@dataclass(slots=True, kw_only=True)
class AcceptingLoss:
    """The progress of a failover that promotes this standby although it lacks commits, as with
    `pgregent failover --accept-loss`."""

    since: float
    request: AcceptLoss
    restarts: bool = False
    """Whether PostgreSQL is restarted first, to give up damaged WAL."""
    automatic: bool = False
    """Whether the agent accepts the loss of commits without an operator, as asynchronous mode
    allows."""


@dataclass(slots=True, kw_only=True)
class Outcomes:
    """The results of the last operations, for commands that wait for them. Each `*_failure` field
    holds the reason for a failure, and is empty after a success."""

    switchovers: int = 0
    """How many switchovers have ended on this agent, whether they succeeded or failed."""
    switchover_failure: str = ""
    restart_failure: str = ""
    accepted_loss_failure: str = ""


@dataclass(slots=True)
class Operations:
    """The planned operations that are running on this member, at most one of each kind."""

    leaving: Leaving | None = None
    switchover: SwitchingOver | None = None
    restart: Restarting | None = None
    demotion: Shutdown | None = None
    """The running shutdown, if any, after which this primary replicates from another cluster as the
    leader of a standby cluster."""
    upgrade: Upgrading | None = None
    reinit: Reinitializing | None = None
    accepted_loss: AcceptingLoss | None = None
    removals: dict[str, float] = field(default_factory=dict[str, float])
    """The members that are being removed, and when deleting their keys was last tried."""
    upgrade_work: UpgradeWork = field(default_factory=UpgradeWork)
    restore_work: RestoreWork = field(default_factory=RestoreWork)
    losses: LossSearch = field(default_factory=LossSearch)
    keeps_role_until: float = float("-inf")
    """A shutdown of this primary that begins before this time is half of a restart."""
    last: Outcomes = field(default_factory=Outcomes)
    preparing: Reason | None = None
    """What an operation waits for before it stops PostgreSQL, as of the present decision. The
    member does its ordinary work meanwhile, but shows this text."""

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
        """Whether this agent is shutting down as part of a stop of all members, so that no standby
        should take over."""
        return self.leaving is not None and self.leaving.cluster

    @property
    def keeps_role(self) -> bool:
        """Whether this agent is shutting down as a primary that comes back."""
        return self.leaving is not None and self.leaving.keeps_role

    @property
    def restart_is_starting(self) -> bool:
        """Whether a restart has stopped PostgreSQL, and has yet to start it."""
        return self.restart is not None and self.restart.stopped
