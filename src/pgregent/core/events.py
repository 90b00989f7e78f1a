"""The core's input: what happened, and how its effects ended. An outcome may be unknown."""

from dataclasses import dataclass

from pgregent.core.effects import (
    ConcurrentEffect,
    FindLosses,
    PostgresEffect,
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
    """A timer event, which lets the core check timeouts and send heartbeats when nothing else
    happens."""


@dataclass(frozen=True, slots=True)
class RegisterRead:
    """The result of a linearizable read of the DCS that began at `asked_at`: the cluster's shared
    state (`register`; None if the DCS has none), and the members' stored heartbeats."""

    register: Register | None
    asked_at: float
    members: tuple[Record, ...] = ()


@dataclass(frozen=True, slots=True)
class RegisterChanged:
    """A watch on the DCS delivered a new `register`. A watch is faster than a read, but its result
    may be outdated, so it does not renew the primary's lease."""

    register: Register


@dataclass(frozen=True, slots=True)
class DcsFailed:
    """The DCS did not answer."""

    reason: str


@dataclass(frozen=True, slots=True)
class MemberPut:
    """The result of writing this member's key to the DCS. `failure` is empty on success."""

    failure: str = ""


@dataclass(frozen=True, slots=True)
class CasAnswer:
    """The result of a compare-and-swap of the cluster's state in the DCS. `done` is True if the
    value was stored, False if it was not, and None if that is unknown and the write may still take
    effect."""

    effect: WriteRegister
    done: bool | None
    reason: str = ""
    asked_at: float = 0.0


@dataclass(frozen=True, slots=True)
class PeerHeard:
    """Another member's heartbeat arrived directly from its agent, rather than through the DCS."""

    record: Record


@dataclass(frozen=True, slots=True)
class PeerClosed:
    """The connection to a peer's agent closed. `has_evidence` means that there is evidence of the
    agent's end, rather than a timeout: its kernel closed the connection, or it exited as
    announced."""

    name: str
    has_evidence: bool


@dataclass(frozen=True, slots=True)
class PoolerHeard:
    """A status report arrived from a watcher, the process that pauses and resumes a connection
    pooler."""

    report: PoolerReport


@dataclass(frozen=True, slots=True)
class ReadersDiverted:
    """An entry point says that this standby lags, and that another server gets its readers. It
    repeats that every second."""


@dataclass(frozen=True, slots=True)
class CheckPoolers:
    """`pgregent doctor` wants each connection pooler's watcher process to test whether its pooler
    serves clients. The answers repeat `number`, which identifies this request."""

    number: int


@dataclass(frozen=True, slots=True)
class ResetDamping:
    """A request not to count the failovers up to `term` towards damping, which delays failovers
    after repeated ones. They were caused by a drill, and not by an unstable network."""

    term: int


@dataclass(frozen=True, slots=True)
class ScriptEnded:
    """The operator's pre_promote or before_stop script has ended. `failure` is empty if its exit
    code was 0."""

    effect: RunScript
    failure: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LossesFound:
    """The result of checking what a switchover would destroy. `backup` names the member and process
    of a running backup, if any. `failure` says why a server could not be checked for one."""

    effect: FindLosses
    backup: str = ""
    failure: str = ""
    has_unlogged: bool | None = False
    """Whether an unlogged table has rows; None if the search is incomplete."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Probed:
    """How a new connection to a peer's PostgreSQL, begun at `asked_at`, ended. `refused`: the
    peer's kernel said that nobody listens. If it neither answered nor refused, it was silent."""

    name: str
    answered: bool
    refused: bool
    asked_at: float


@dataclass(frozen=True, slots=True, kw_only=True)
class DeadlineConfirmed:
    """The guard, PostgreSQL's parent process, confirms that it lets the server run only until time
    `at` (None: without limit). The agent sent that request at `asked_at`. `slack` is as in the
    effect Deadline."""

    at: float | None
    asked_at: float
    slack: float = 0.0


@dataclass(frozen=True, slots=True)
class SuspendConfirmed:
    """The guard, PostgreSQL's parent process, has accepted the request `effect`, which sets or
    clears the time at which to suspend the server."""

    effect: Suspend


@dataclass(frozen=True, slots=True)
class SuspensionChanged:
    """The guard, PostgreSQL's parent process, has suspended the server because a lease ran out, or
    that suspension has ended. `resumed_after` is its length in seconds if the server runs again,
    and otherwise 0."""

    is_suspended: bool
    resumed_after: float = 0.0


@dataclass(frozen=True, slots=True)
class Observed:
    """A new observation of the local PostgreSQL. `effects_done` counts the actions on the server
    that had ended when the observation began. If another has ended since, the observation is
    outdated and ignored."""

    postgres: Postgres
    effects_done: int


@dataclass(frozen=True, slots=True)
class PostgresExited:
    """The local postmaster has exited, or the agent has lost its connection to the guard, the
    postmaster's parent process. In the second case, the server may still be running."""

    why: str
    data_at_fault: bool = True
    """Whether a clone may help. If False, the settings or the machine keep the server from
    starting, and `why` says what is wrong."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sealed:
    """The server receives no more WAL in this election `round`, and its WAL ends at `position`.
    `newest_history` is the highest timeline for which it has a history file."""

    round: int
    position: Position
    newest_history: int
    is_record_end: bool = False
    """Whether `position` is known to be the end of a complete WAL record."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Promoted:
    """The result of a promotion: the server now writes `timeline`, which forked from the timeline
    `parent` at the LSN `start`."""

    timeline: int
    parent: int
    start: int
    has_unlogged_tables: bool = False
    """Whether there are unlogged tables, which are now empty."""


@dataclass(frozen=True, slots=True)
class Created:
    """The result of Initdb: the new data directory's system identifier."""

    system_id: str


@dataclass(frozen=True, slots=True)
class Rewound:
    """The result of Rewind: the data is consistent once WAL is replayed up to this LSN."""

    consistent_at: int


Result = Sealed | Promoted | Created | Rewound | None


@dataclass(frozen=True, slots=True)
class Done:
    """The requested action on PostgreSQL, `effect`, has succeeded. `result` is its return value, if
    any, and `postgres` is the server's state afterwards, if that was observed."""

    effect: PostgresEffect | ConcurrentEffect
    result: Result = None
    postgres: Postgres | None = None


@dataclass(frozen=True, slots=True)
class Failed:
    """The requested action on PostgreSQL, `effect`, has failed, or its outcome is unknown.
    `reason` may have a code. `postgres` is the server's state afterwards, if that was observed."""

    effect: PostgresEffect | ConcurrentEffect
    reason: str
    postgres: Postgres | None = None


@dataclass(frozen=True, slots=True)
class Upgraded:
    """The result of pg_upgrade on the primary: the upgraded data directory's system identifier, and
    the LSN of its shutdown checkpoint."""

    system_id: str
    checkpoint_lsn: int


@dataclass(frozen=True, slots=True)
class Installed:
    """This member has switched to the new binaries in a major upgrade. `usable` is False if its
    data directory is still that of the old version."""

    usable: bool


@dataclass(frozen=True, slots=True)
class UpgradeEnded:
    """A step of an upgrade was done, unless there is a `failure`. After a step that may have
    changed the data directory, `postgres` is a fresh observation."""

    effect: UpgradeEffect
    failure: str = ""
    result: Upgraded | Installed | None = None
    postgres: Postgres | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class StartUpgrade:
    """The operator requests an upgrade to PostgreSQL version `major`, with the binaries in
    `bin_dir`. The request applies only if the cluster's state in the DCS still has the version
    `seq`."""

    seq: int
    bin_dir: str
    major: int
    ends_sessions: bool = False
    """Whether sessions that keep a pooler from pausing may be ended."""
    kept: str = ""
    """The standby that stays on the old version to allow a rollback; empty if none does."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RollBackUpgrade:
    """The operator wants a major upgrade undone, and gives up all commits since. The standby that
    was kept on the old version, `major`, takes over with the binaries in `bin_dir`."""

    id: int
    bin_dir: str
    major: int


@dataclass(frozen=True, slots=True)
class AbortUpgrade:
    """The operator wants the major upgrade `id` cancelled. That is possible only until the cluster
    has committed to the new version."""

    id: int


@dataclass(frozen=True, slots=True)
class FinishUpgrade:
    """The operator declares the major upgrade `id` final, so that the members delete the old
    version's directories."""

    id: int


@dataclass(frozen=True, slots=True)
class Leave:
    """A request to shut this member down. If `cluster` is set, all members are stopping, so a
    primary does not switch over to a standby first."""

    cluster: bool


@dataclass(frozen=True, slots=True)
class KeepRole:
    """This member is about to be stopped and started again, as when its pod is replaced. If it is
    the primary of `term`, it does not switch over then, and the standbys wait for its return."""

    term: int


@dataclass(frozen=True, slots=True)
class RestartAgent:
    """The operator wants this agent to end, and another one to take over the running server."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Switchover:
    """A request to replace the primary of `term` by `candidate`. Without a candidate, the best
    standby is chosen, from `site` if that is given."""

    term: int
    candidate: str = ""
    ends_sessions: bool = False
    """Whether sessions that keep a pooler from pausing may be ended."""
    empties_unlogged: bool = False
    """Whether the operator gives up the rows of unlogged tables."""
    site: str = ""
    is_failback: bool = False
    """Whether the primary requested this itself, to return to the preferred member or site."""
    preferred: str = ""
    """The standby to choose among otherwise equal ones, because its cache is warm."""

    @property
    def target(self) -> str:
        """The requested new primary, in words for a message."""
        return self.candidate or (f"site {self.site}" if self.site else "the best standby")


@dataclass(frozen=True, slots=True)
class Restart:
    """This member's PostgreSQL is to be restarted; a primary stays primary."""

    why: str = "restart of PostgreSQL requested by the operator"
    ends_sessions: bool = False
    """Whether sessions that keep a pooler from pausing may be ended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reinitialize:
    """The operator wants this standby to be recloned."""

    from_leader: bool = False
    """Whether pg_basebackup has to copy the primary, whatever `clonefrom` and
    `create_replica_methods` say."""
    in_place: bool = False
    """Whether to overwrite the member's data, instead of setting it aside."""


@dataclass(frozen=True, slots=True)
class RecreateRegister:
    """The operator wants the register, which the DCS has lost, restored from the copy with version
    `seq`, and accepts that unreachable members may have newer state."""

    seq: int


@dataclass(frozen=True, slots=True, kw_only=True)
class DeclarePromotion:
    """The promotion of this standby cluster is, or was, of this `kind`; see `Promotion`. `term` is
    the cluster's term in which that was decided."""

    term: int
    kind: str
    is_confirmed: bool = False
    has_subscriptions: bool = False
    upstream_host: str = ""
    upstream_port: str = ""
    upstream_slot: str = ""


@dataclass(frozen=True, slots=True)
class AcceptLoss:
    """The operator wants this member to become the primary although it may lack commits, and
    vouches that the `missing` members are stopped. `seq` is the version of the cluster's state that
    the operator saw."""

    seq: int
    missing: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class CutOver:
    """The operator wants the cluster's data replaced by a backup that this member has restored into
    a separate directory. `after` is the id of the last such restore that the operator saw, or 0."""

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
    | KeepRole
    | Switchover
    | Restart
    | Reinitialize
    | RecreateRegister
    | DeclarePromotion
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
    | ReadersDiverted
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
