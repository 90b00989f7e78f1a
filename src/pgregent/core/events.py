"""The core's input: what happened, and how its effects ended. An outcome may be unknown."""

from dataclasses import dataclass

from pgregent.core.effects import (
    Barrier,
    FindLosses,
    PostgresEffect,
    PrepareClone,
    RunScript,
    Suspend,
    UpgradeEffect,
    WriteRegister,
)
from pgregent.core.types.observation import Postgres
from pgregent.core.types.record import PoolerReport, Record
from pgregent.core.types.register import Position, Register


@dataclass(frozen=True, slots=True)
class Tick:
    """Time has passed."""


@dataclass(frozen=True, slots=True)
class RegisterRead:
    """A linearizable read, begun at `asked_at`, showed `register` (None: there is none)."""

    register: Register | None
    asked_at: float
    members: tuple[Record, ...] = ()


@dataclass(frozen=True, slots=True)
class RegisterChanged:
    """A watch showed `register`, a round trip before a read could. It may be outdated already, so
    it renews no lease."""

    register: Register


@dataclass(frozen=True, slots=True)
class DcsFailed:
    """The DCS did not answer."""

    reason: str


@dataclass(frozen=True, slots=True)
class MemberPut:
    """How a PutMember ended: `failure` is empty if the DCS took it."""

    failure: str = ""


@dataclass(frozen=True, slots=True)
class CasAnswer:
    """How a WriteRegister ended. `done`: True: stored; False: not stored; None: unknown, and the
    write may still take effect."""

    effect: WriteRegister
    done: bool | None
    reason: str = ""
    asked_at: float = 0.0


@dataclass(frozen=True, slots=True)
class PeerHeard:
    """A peer's record arrived over the channel."""

    record: Record


@dataclass(frozen=True, slots=True)
class PeerClosed:
    """The channel to a peer closed; `positive`: by the peer's kernel."""

    name: str
    positive: bool


@dataclass(frozen=True, slots=True)
class PoolerHeard:
    """The report of a pooler's watcher arrived over the channel."""

    report: PoolerReport


@dataclass(frozen=True, slots=True)
class CheckPoolers:
    """`pgregent doctor` asks the watchers whether their poolers serve clients. Their answers carry
    `number`."""

    number: int


@dataclass(frozen=True, slots=True)
class ResetDamping:
    """The failovers up to `term` were caused by a drill, and not by a flapping link."""

    term: int


@dataclass(frozen=True, slots=True)
class ScriptEnded:
    """Answer to RunScript. `failure` is empty if the script's exit code was 0."""

    effect: RunScript
    failure: str


@dataclass(frozen=True, slots=True)
class LossesFound:
    """`backup` names a backup's member and process; `failure` says why a server could not tell."""

    effect: FindLosses
    backup: str = ""
    failure: str = ""
    has_unlogged: bool | None = False
    """None if the search is incomplete."""


@dataclass(frozen=True, slots=True)
class Probed:
    """How a new connection to a peer's PostgreSQL, begun at `asked_at`, ended. `refused`: the
    peer's kernel said that nobody listens. If it neither answered nor refused, it was silent."""

    name: str
    answered: bool
    refused: bool
    asked_at: float


@dataclass(frozen=True, slots=True)
class DeadlineConfirmed:
    """The guard confirms that it stops the server at `at` (None: never); sent at `asked_at`."""

    at: float | None
    asked_at: float


@dataclass(frozen=True, slots=True)
class SuspendConfirmed:
    """Answer to Suspend."""

    effect: Suspend


@dataclass(frozen=True, slots=True)
class SuspensionChanged:
    """The guard has suspended the server, or that has ended. `resumed_after` is the length of the
    suspension if the server runs again, and otherwise 0."""

    is_suspended: bool
    resumed_after: float = 0.0


@dataclass(frozen=True, slots=True)
class Observed:
    """The local server as just observed. `effects_done` is the count of PostgreSQL effects that had
    ended when the observation began: one from before the last effect's end is ignored."""

    postgres: Postgres
    effects_done: int


@dataclass(frozen=True, slots=True)
class PostgresExited:
    """The guard saw the postmaster end (or found it gone)."""

    why: str
    data_at_fault: bool = True
    """Whether a clone may help. If False, the settings or the machine keep the server from
    starting, and `why` says what is wrong."""


@dataclass(frozen=True, slots=True)
class Sealed:
    """Answer to Seal."""

    round: int
    position: Position
    newest_history: int
    is_record_end: bool = False
    """Whether a record certainly ends at `position`."""


@dataclass(frozen=True, slots=True)
class Promoted:
    """Answer to Promote: the timeline it runs now and where it forked from its parent."""

    timeline: int
    parent: int
    start: int


@dataclass(frozen=True, slots=True)
class Created:
    """Answer to Initdb."""

    system_id: str


@dataclass(frozen=True, slots=True)
class Done:
    """A PostgreSQL effect was done; `result` where it has one, and a fresh observation."""

    effect: PostgresEffect | PrepareClone | Barrier
    result: Sealed | Promoted | Created | None = None
    postgres: Postgres | None = None


@dataclass(frozen=True, slots=True)
class Failed:
    """An effect failed, or its outcome is unknown; `postgres` is a fresh observation, if any."""

    effect: PostgresEffect | PrepareClone | Barrier
    reason: str
    postgres: Postgres | None = None


@dataclass(frozen=True, slots=True)
class Upgraded:
    """Result of RunUpgrade: the new cluster's system identifier and shutdown checkpoint."""

    system_id: str
    checkpoint_lsn: int


@dataclass(frozen=True, slots=True)
class Installed:
    """Result of InstallUpgrade. Not `usable`: the data directory is still the old cluster's."""

    usable: bool


@dataclass(frozen=True, slots=True)
class UpgradeEnded:
    """A step of an upgrade was done, unless there is a `failure`. After a step that may have
    changed the data directory, `postgres` is a fresh observation."""

    effect: UpgradeEffect
    failure: str = ""
    result: Upgraded | Installed | None = None
    postgres: Postgres | None = None


@dataclass(frozen=True, slots=True)
class StartUpgrade:
    """The operator wants a major upgrade of the cluster whose register has this `seq`."""

    seq: int
    bin_dir: str
    major: int
    ends_sessions: bool = False
    """See Switchover."""
    kept: str = ""
    """See Upgrade."""


@dataclass(frozen=True, slots=True)
class RollBackUpgrade:
    """The operator gives up all commits since this upgrade. The kept member has the old version,
    `major`, in `bin_dir`."""

    id: int
    bin_dir: str
    major: int


@dataclass(frozen=True, slots=True)
class AbortUpgrade:
    """The operator wants this upgrade cancelled, unless it is committed."""

    id: int


@dataclass(frozen=True, slots=True)
class FinishUpgrade:
    """The operator wants the old cluster's directories removed."""

    id: int


@dataclass(frozen=True, slots=True)
class Leave:
    """Shut this member down. `cluster`: all members stop, so there is no switchover."""

    cluster: bool


@dataclass(frozen=True, slots=True)
class RestartAgent:
    """The operator wants this agent to end, and another one to take over the running server."""


@dataclass(frozen=True, slots=True)
class Switchover:
    """The operator wants another primary than that of `term`: `candidate`, or if that is empty, the
    best standby, in `site` if there is one."""

    term: int
    candidate: str = ""
    ends_sessions: bool = False
    """Whether sessions that keep a pooler from pausing may be ended."""
    site: str = ""
    is_failback: bool = False
    """Whether the primary itself has asked."""

    @property
    def target(self) -> str:
        """For messages."""
        return self.candidate or (f"site {self.site}" if self.site else "the best standby")


@dataclass(frozen=True, slots=True)
class Restart:
    """This member's PostgreSQL is to be restarted; a primary stays primary."""

    why: str = "restart of PostgreSQL requested by the operator"
    ends_sessions: bool = False
    """See Switchover."""


@dataclass(frozen=True, slots=True)
class Reinitialize:
    """The operator wants this standby to be recloned."""

    from_leader: bool = False
    """Whether pg_basebackup has to copy the primary, whatever `clonefrom` and
    `create_replica_methods` say."""


@dataclass(frozen=True, slots=True)
class RestoreDcs:
    """The operator accepts the loss of what only missing members know, and restores the register
    from the copy with this `seq`."""

    seq: int


@dataclass(frozen=True, slots=True)
class AcceptLoss:
    """The operator wants this member to become the primary though it may lack commits, and vouches
    that the `missing` members are stopped. `seq` is that of the register that the operator saw."""

    seq: int
    missing: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class CutOver:
    """The operator replaces the cluster by the data directory that this member has prepared.
    `after` is the id of the last restore that the operator saw, or 0. See Restore for the rest."""

    after: int
    system_id: str
    timeline: int
    stopped: tuple[str, ...] = ()
    is_undo: bool = False


@dataclass(frozen=True, slots=True)
class Remove:
    """The operator removes a member from the cluster. `beat` is its last heartbeat that the
    operator saw: a newer one shows that the member is alive."""

    name: str
    beat: int


Request = (
    Leave
    | RestartAgent
    | Switchover
    | Restart
    | Reinitialize
    | RestoreDcs
    | AcceptLoss
    | CutOver
    | Remove
    | ResetDamping
    | CheckPoolers
    | StartUpgrade
    | AbortUpgrade
    | FinishUpgrade
    | RollBackUpgrade
)
"""What an operator can ask for."""
Event = (
    Request
    | Tick
    | RegisterRead
    | RegisterChanged
    | DcsFailed
    | MemberPut
    | CasAnswer
    | PeerHeard
    | PeerClosed
    | PoolerHeard
    | Probed
    | LossesFound
    | ScriptEnded
    | DeadlineConfirmed
    | SuspendConfirmed
    | SuspensionChanged
    | Observed
    | PostgresExited
    | Done
    | Failed
    | UpgradeEnded
)
