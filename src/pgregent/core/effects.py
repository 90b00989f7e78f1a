"""What the core asks the adapters to do; core/events.py has their answers."""

from dataclasses import dataclass, field

from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Position, Register, Restore, SyncSet, Upgrade


@dataclass(frozen=True, slots=True)
class WriteRegister:
    """Compare-and-swap: write `register` to the DCS if the stored register's version (`seq`) is
    `expected`, where 0 means that none is stored. Answer: CasAnswer."""

    expected: int
    register: Register


@dataclass(frozen=True, slots=True)
class Start:
    """Start PostgreSQL. If `sync_set` (the synchronous standbys) is given, it starts as the
    primary, but refuses clients until the agent opens it to them. Otherwise it starts as a standby
    of `upstream`, or without a source of WAL if that is None. Its parent process, the guard, stops
    it at `deadline` unless that time is extended."""

    term: int
    sync_set: SyncSet | None
    upstream: Incarnation | None
    deadline: float | None = None
    application_name: str = field(default="", compare=False)
    """The standby's application_name."""


@dataclass(frozen=True, slots=True)
class AdmitClients:
    """Open a server that was started as a primary to clients. Until then only the agent and the
    standbys can connect, since the server may show commits that were never acknowledged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stop:
    """Stop PostgreSQL, and wait until all its processes are gone. Unless `immediate` is set, use a
    fast shutdown for as long as that makes progress."""

    immediate: bool
    hands_over: bool = field(default=False, compare=False)
    """Whether to report success once the primary has sent all its WAL, even if it is still
    archiving or exiting. Comparisons ignore this field, so it never interrupts a running Stop."""


@dataclass(frozen=True, slots=True)
class Follow:
    """Make the running standby stream from `upstream`."""

    upstream: Incarnation
    term: int
    application_name: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class Seal:
    """Make this standby stop receiving WAL, so that its end of WAL is final, as a vote in an
    election requires. Clear primary_conninfo and restore_command, wait for the walreceiver to exit,
    and report the end of WAL in a Sealed result."""

    round: int
    read_archive: bool = False
    """Whether to fetch all WAL from the upstream cluster's archive first, because this standby
    cluster is about to be promoted. The newest timeline in the result then includes the archive's
    timelines."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CatchUp:
    """During an election, stream the missing WAL up to the LSN `until` from `source`, another
    voter, and then stop receiving WAL again. Answer: Sealed. Neither member is connected to the old
    primary, so this confirms none of its commits."""

    round: int
    source: Incarnation
    until: int
    later_timeline: bool = False
    """Whether `until` is on a later timeline than this member's WAL. A partly received record at
    the end of the old timeline is then never completed."""


@dataclass(frozen=True, slots=True)
class ReadWalEnd:
    """Read this stopped server's WAL files to find where its WAL ends, for example to vote in an
    election without starting PostgreSQL. The position is reported in a Sealed result."""

    round: int


@dataclass(frozen=True, slots=True, kw_only=True)
class CompleteWal:
    """During an election, copy the missing WAL up to the LSN `until` from the disk of `source`, a
    voter that cannot stream because its server is stopped or blocked by a lock. Answer: Sealed."""

    round: int
    source: Incarnation
    until: int


@dataclass(frozen=True, slots=True)
class RepairWal:
    """Overwrite this standby's damaged WAL, from the LSN `start` on, with the intact copy on the
    member `source`, and save the damaged file. `until` is the position on `source` up to which that
    copy may be used. This standby's end of WAL does not change."""

    source: Incarnation
    start: int
    until: Position


@dataclass(frozen=True, slots=True, kw_only=True)
class Promote:
    """Finish WAL replay, and promote this standby onto timeline number `term`. Commits stay blocked
    until the agent has checked the timeline and set synchronous_standby_names; the first commit
    will wait for `standbys`. The server may complete the promotion even after a failure was
    reported. Result: Promoted."""

    term: int
    standbys: tuple[str, ...]
    sent_lsn: int = field(default=0, compare=False)
    """The furthest LSN that an earlier primary has reported. Logical consumers may have received
    WAL up to there."""
    accepts_loss: bool = field(default=False, compare=False)
    """Whether the operator has accepted the loss of commits, which consumers may have received."""
    logical_slots: frozenset[str] = field(default=frozenset(), compare=False)
    """The logical slots of earlier primaries. Those that this server lacks are reported as lost."""
    missing_wal: MissingWal = field(default=MissingWal.NONE, compare=False)
    """What the server may lack. The subscriptions that this affects are reported."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ApplySyncSet:
    """Set synchronous_standby_names for `sync_set`, and verify it on a new connection. With
    `all_walsenders`, terminate each walsender that has not loaded the new value, since it could
    release commits after too few confirmations."""

    sync_set: SyncSet
    checkpoint: bool
    all_walsenders: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Barrier:
    """Commit a transaction on a new connection, and wait until the standbys of `sync_set` confirm
    it, which proves that they have all earlier WAL. `number` tells repeated barriers apart."""

    sync_set: SyncSet
    term: int
    number: int


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """Run CHECKPOINT before a planned shutdown, so that the shutdown has little left to write. It
    may take minutes, so other actions run meanwhile. `number` tells repeated checkpoints apart."""

    number: int


@dataclass(frozen=True, slots=True)
class Initdb:
    """Create the cluster's first data directory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PrepareRewind:
    """Do all work for a rewind from `source` that leaves the stopped server's data usable: run a
    CHECKPOINT there, and let pg_rewind find what it would copy. Unless `lost_from` is 0, also save
    the local WAL from that LSN on: it may hold acknowledged commits that nobody else has."""

    source: Incarnation
    term: int
    lost_from: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Rewind:
    """Run pg_rewind from `source`. Result: Rewound. A failure leaves unusable data, unless it has
    the code REWIND_NOT_BEGUN."""

    source: Incarnation
    term: int


@dataclass(frozen=True, slots=True, kw_only=True)
class BeginRepair:
    """Give up this stopped member's data for a repair in place, after saving its WAL that `source`
    lacks. The member then has no data, and its next Clone overwrites the old files. If a check
    fails, the data stays as it is."""

    source: Incarnation
    basebackup: bool = False
    """Whether to remove the old files even if a replica method could update them."""
    may_be_only_copy: bool = False
    """Whether local WAL that has diverged may have commits that a failover gave up. Such data is
    not given up."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PrepareClone:
    """Take a base backup into a directory next to the data directory, to rebuild this member as a
    standby of `source` later. PostgreSQL and other actions may run meanwhile. A complete backup
    survives a restart of the agent. Answer: Done or Failed."""

    source: Incarnation
    term: int
    donor: Incarnation | None = field(default=None, compare=False)
    """The member that the base backup is taken from; None: `source`."""
    basebackup: bool = False
    """Whether to use pg_basebackup even if create_replica_methods names other methods."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Clone:
    """Rebuild this stopped member as a standby of `source`: move its data directory aside, and put
    a base backup in its place. If no backup was prepared in advance, first take one from `donor`
    (None: from `source`)."""

    source: Incarnation
    term: int
    donor: Incarnation | None = field(default=None, compare=False)
    basebackup: bool = False
    """Whether to use pg_basebackup even if create_replica_methods names other methods."""
    backup_of: str = ""
    """If set, the member to copy from is down, so a stored backup is restored instead. The value is
    the system identifier that the backup must have."""
    may_be_only_copy: bool = field(default=False, compare=False)
    """As for BeginRepair. Such data is kept until the operator removes it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetAside:
    """When the cluster switches to data restored from a backup, rename this stopped server's old
    data directory, and keep it permanently. With `install`, the restored directory takes its place.
    This action cancels a running base backup, and can be repeated after an interruption."""

    restore: Restore
    install: bool
    has_data: bool


@dataclass(frozen=True, slots=True)
class UpgradeStep:
    """The base class for the steps of a major PostgreSQL upgrade. A step runs concurrently with the
    agent's other actions, and is cancelled only by a request for another step. Answer:
    UpgradeEnded."""

    upgrade: Upgrade


@dataclass(frozen=True, slots=True)
class PrepareUpgrade(UpgradeStep):
    """At the start of a major upgrade, create an empty data directory of the new PostgreSQL version
    on the primary, which keeps running."""


@dataclass(frozen=True, slots=True)
class DrainConsumers(UpgradeStep):
    """Before the primary stops for a major upgrade, close it to clients, and wait until the
    consumers of its logical slots have confirmed its last commit. Does nothing without logical
    slots. The primary stays closed until the agent sets its synchronous standbys again and reopens
    it."""


@dataclass(frozen=True, slots=True)
class RunUpgrade(UpgradeStep):
    """Run pg_upgrade on the stopped primary, and offer the new system catalogs for the standbys to
    copy. Afterwards the old version cannot start unless the upgrade is reverted. Result:
    Upgraded."""


@dataclass(frozen=True, slots=True)
class CopyUpgrade(UpgradeStep):
    """During a major upgrade, build this running standby's data directory for the new version, from
    its own data files and the upgraded system catalogs of the primary, `source`."""

    source: Incarnation


@dataclass(frozen=True, slots=True, kw_only=True)
class InstallUpgrade(UpgradeStep):
    """Switch the stopped server to the new major version's binaries. With `keep`, the upgraded
    directory becomes the data directory; otherwise it is removed. Result: Installed."""

    keep: bool
    is_optional: bool = False
    """A later restore may have left that version, so a member that lacks it keeps its programs."""


@dataclass(frozen=True, slots=True)
class ConcludeUpgrade(UpgradeStep):
    """After a major upgrade, gather planner statistics on the running primary, and prepare the WAL
    archive for the new version."""


@dataclass(frozen=True, slots=True)
class RemoveOldVersion(UpgradeStep):
    """When a major upgrade is finished, delete this member's directories of the old PostgreSQL
    version."""


@dataclass(frozen=True, slots=True)
class RevertUpgrade:
    """Undo a cancelled major upgrade on this member: stop its programs, remove its files, and make
    the old version's data directory usable again. Answer: UpgradeEnded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Slots:
    """On a primary, keep physical slots for `members`, and drop those of others. On a standby, keep
    those of `downstreams`, and for the other `members` only copies, through which nobody can
    stream."""

    members: tuple[str, ...]
    downstreams: tuple[str, ...] = ()
    """The members that are meant to stream from this standby."""
    cascading: tuple[tuple[str, int], ...] = ()
    """The name and replay LSN of each member that is configured to stream from another standby.
    Such a member's unused slot on this server retains WAL only from that LSN on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EndWalsender:
    """Terminate the walsender `pid`, if it holds the slot of `member` and its standby has still
    confirmed only `flush_lsn`. There is no answer."""

    member: str
    pid: int
    flush_lsn: int


@dataclass(frozen=True, slots=True, kw_only=True)
class EndIdleReaders:
    """End those sessions of this standby that had begun by this Unix time, and are idle outside a
    transaction. There is no answer."""

    begun_before: float


@dataclass(frozen=True, slots=True)
class RunScript:
    """Run one of the operator's scripts in the background, after killing any script that still
    runs. `number` identifies this run. Answer: ScriptEnded."""

    name: str
    number: int
    command: tuple[str, ...] = field(repr=False)


@dataclass(frozen=True, slots=True)
class KillScript:
    """Kill the operator's running pre_promote or before_stop script. No event reports the
    result."""


@dataclass(frozen=True, slots=True)
class FindLosses:
    """Look for what a switchover would destroy: running backups on this primary or on `candidate`,
    unless that is empty, and rows in unlogged tables if `unlogged` is set. `at` is the time of the
    request. Answer: LossesFound."""

    candidate: str
    unlogged: bool
    at: float


@dataclass(frozen=True, slots=True)
class Probe:
    """Test whether PostgreSQL on the member `name` responds to a new connection. Answer: Probed."""

    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Deadline:
    """Tell the guard, PostgreSQL's parent process, to suspend the server at time `at` (None:
    never), when its lease to serve as the primary ends. The guard kills the suspended server after
    `grace` more seconds, or sooner if this agent ends. If the guard hangs, a required watchdog
    resets the host at most `slack` seconds after `at`."""

    at: float | None
    grace: float = 0.0
    slack: float = 0.0


@dataclass(frozen=True, slots=True)
class Suspend:
    """Tell the guard, PostgreSQL's parent process, to let the server run until time `at` (None:
    without limit), and then suspend it, as an asynchronous primary has promised its standbys.
    `number` identifies this request. Answer: SuspendConfirmed, except from guards of older
    releases."""

    at: float | None
    number: int


@dataclass(frozen=True, slots=True)
class Publish:
    """Send this member's heartbeat, `record`, to the subscribed watchers and client proxies, and to
    all other members except those in `skipped`."""

    record: Record
    skipped: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class PutMember:
    """Write this member's heartbeat, `record`, to its own key in the DCS. Answer: MemberPut."""

    record: Record
    if_absent: bool = False
    """Whether to write only if the key is missing. Such a request tests whether the DCS accepts
    writes, without adding a version of an existing key."""


@dataclass(frozen=True, slots=True)
class RemoveMember:
    """Remove the DCS key of a member that was taken out of the cluster. There is no answer: the
    core asks again for as long as the key is there."""

    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Announce:
    """Log an event for operators. `event` names what happened, and `why` explains it."""

    event: str
    why: str
    term: int = 0
    member: str = ""
    how: str = ""


@dataclass(frozen=True, slots=True)
class Exit:
    """End the agent and the guard, PostgreSQL's parent process. PostgreSQL has already stopped."""


@dataclass(frozen=True, slots=True)
class Detach:
    """End only the agent, so that it can be restarted. PostgreSQL and its parent process, the
    guard, keep running for the next agent to take over."""


DataEffect = Initdb | PrepareRewind | Rewind | BeginRepair | Clone | SetAside
"""The actions that create or replace the data of a stopped server."""
PostgresEffect = (
    Start
    | AdmitClients
    | Stop
    | Follow
    | Seal
    | CatchUp
    | ReadWalEnd
    | CompleteWal
    | RepairWal
    | Promote
    | ApplySyncSet
    | DataEffect
)
UpgradeEffect = (
    PrepareUpgrade
    | DrainConsumers
    | RunUpgrade
    | CopyUpgrade
    | InstallUpgrade
    | ConcludeUpgrade
    | RemoveOldVersion
    | RevertUpgrade
)
ConcurrentEffect = PrepareClone | Barrier | Checkpoint
"""Actions that run beside the one PostgresEffect, and are also answered by Done or Failed."""
Effect = (
    WriteRegister
    | UpgradeEffect
    | PostgresEffect
    | ConcurrentEffect
    | Slots
    | EndWalsender
    | EndIdleReaders
    | RunScript
    | KillScript
    | Probe
    | FindLosses
    | Deadline
    | Suspend
    | Publish
    | PutMember
    | RemoveMember
    | Announce
    | Exit
    | Detach
)
