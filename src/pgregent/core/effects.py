"""What the core asks the adapters to do; core/events.py has their answers."""

from dataclasses import dataclass, field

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
    """Start PostgreSQL. With `sync_set`, it starts as the primary, closed to clients until
    AdmitClients. Otherwise it starts as a standby of `upstream`, or without any source of WAL if
    that is None. The guard is told first to stop the server at `deadline`."""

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


@dataclass(frozen=True, slots=True)
class Stop:
    """Stop PostgreSQL, and wait until all its processes are gone. Unless `immediate` is set, use a
    fast shutdown for as long as that makes progress."""

    immediate: bool
    hands_over: bool = field(default=False, compare=False)
    """Whether to report success once the primary has sent all its WAL, even if its postmaster is
    still exiting. Comparisons ignore this field, so it never interrupts a running Stop."""


@dataclass(frozen=True, slots=True)
class Follow:
    """Make the running standby stream from `upstream`."""

    upstream: Incarnation
    term: int
    application_name: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class Seal:
    """Stop receiving WAL: clear primary_conninfo and restore_command, reload, and answer (Sealed)
    only when the walreceiver has exited and the end of WAL is known."""

    round: int
    read_archive: bool = False
    """First take all WAL that the upstream cluster has archived: a standby cluster is about to be
    promoted. The answer's `newest_history` then also counts the archive's timelines."""


@dataclass(frozen=True, slots=True)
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
    """Find the end of this stopped server's WAL, without starting it. Answer: Sealed."""

    round: int


@dataclass(frozen=True, slots=True)
class CompleteWal:
    """During an election, copy the missing WAL up to the LSN `until` from the disk of `source`, a
    voter that cannot stream because its server is stopped or blocked by a lock. Answer: Sealed."""

    round: int
    source: Incarnation
    until: int


@dataclass(frozen=True, slots=True)
class RepairWal:
    """Overwrite this standby's damaged WAL at `start` with that of `source`, and keep the damaged
    file. `until` has the timeline of `source`, and the LSN up to which it has replayed the same
    WAL. The end of WAL does not change."""

    source: Incarnation
    start: int
    until: Position


@dataclass(frozen=True, slots=True)
class Promote:
    """Finish replay and promote; the timeline has to become `term`. Answer: Promoted. A standby's
    synchronous_standby_names stay in force, so that nothing is acknowledged before the core has
    checked the timeline and applied a sync set. Even after a failure, the server may still complete
    the promotion. `standbys`: the members that the first commit waits for."""

    term: int
    standbys: tuple[str, ...]
    sent_lsn: int = field(default=0, compare=False)
    """The furthest LSN that an earlier primary has reported. Logical consumers may have received
    WAL up to there."""
    accepts_loss: bool = field(default=False, compare=False)
    """Whether the operator has accepted the loss of commits, which consumers may have received."""


@dataclass(frozen=True, slots=True)
class ApplySyncSet:
    """Set synchronous_standby_names for `sync_set`, and verify it on a new connection. With
    `all_walsenders`, terminate each walsender that has not loaded the new value, since it could
    release commits after too few confirmations."""

    sync_set: SyncSet
    checkpoint: bool
    all_walsenders: bool = False


@dataclass(frozen=True, slots=True)
class Barrier:
    """Commit a transaction on a new connection, and wait until the standbys of `sync_set` confirm
    it, which proves that they have all earlier WAL. `number` tells repeated barriers apart."""

    sync_set: SyncSet
    term: int
    number: int


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """CHECKPOINT, so that the shutdown that follows is short."""


@dataclass(frozen=True, slots=True)
class Initdb:
    """Create the cluster's first data directory."""


@dataclass(frozen=True, slots=True)
class Rewind:
    """Run pg_rewind from `source`, after a CHECKPOINT there. Unless `lost_from` is 0, first save
    the local WAL from that LSN on: it may hold acknowledged commits that nobody else has."""

    source: Incarnation
    term: int
    lost_from: int = 0


@dataclass(frozen=True, slots=True)
class PrepareClone:
    """Take a base backup that can follow `source`, next to the data directory. The member's server
    may run meanwhile, and other effects continue; only another PrepareClone replaces this one.
    Answer: Done or Failed, without an observation. A complete base backup survives a restart of the
    agent, and with it a Clone takes milliseconds."""

    source: Incarnation
    term: int
    donor: Incarnation | None = field(default=None, compare=False)
    """The member that the base backup is taken from; None: `source`."""
    basebackup: bool = False
    """Whether to use pg_basebackup even if create_replica_methods names other methods."""


@dataclass(frozen=True, slots=True)
class Clone:
    """Set the stopped server's data directory aside, and replace it by a base backup that can
    follow `source`. If PrepareClone has left none, take one of `donor` first."""

    source: Incarnation
    term: int
    donor: Incarnation | None = field(default=None, compare=False)
    basebackup: bool = False
    """Whether to use pg_basebackup even if create_replica_methods names other methods."""
    backup_of: str = ""
    """If set, `source` is down: restore a backup of the cluster with this system identifier."""


@dataclass(frozen=True, slots=True)
class SetAside:
    """After a restore of the cluster, rename this stopped server's old data directory, and keep it
    permanently. With `install`, the restored directory takes its place. This effect cancels a
    running PrepareClone, and can be repeated after an interruption."""

    restore: Restore
    install: bool
    has_data: bool


@dataclass(frozen=True, slots=True)
class UpgradeStep:
    """A step of a major upgrade. It runs beside other effects, and only another step replaces it.
    Answer: UpgradeEnded."""

    upgrade: Upgrade


@dataclass(frozen=True, slots=True)
class PrepareUpgrade(UpgradeStep):
    """Create the new version's empty cluster, next to the running primary's."""


@dataclass(frozen=True, slots=True)
class DrainConsumers(UpgradeStep):
    """If there are logical slots, close the primary to clients until ApplySyncSet and AdmitClients,
    and wait until the consumers have confirmed its last commit."""


@dataclass(frozen=True, slots=True)
class RunUpgrade(UpgradeStep):
    """Run pg_upgrade on the stopped primary, and offer the new catalogs to the standbys. The old
    cluster cannot be started before RevertUpgrade. Result: Upgraded."""


@dataclass(frozen=True, slots=True)
class CopyUpgrade(UpgradeStep):
    """Build the new cluster from the catalogs of `source` and this running standby's own files."""

    source: Incarnation


@dataclass(frozen=True, slots=True)
class InstallUpgrade(UpgradeStep):
    """Switch the stopped server to the new major version's binaries. With `keep`, the upgraded
    directory becomes the data directory; otherwise it is removed. Result: Installed."""

    keep: bool


@dataclass(frozen=True, slots=True)
class ConcludeUpgrade(UpgradeStep):
    """On the running primary, gather statistics, and prepare the archive for the new version."""


@dataclass(frozen=True, slots=True)
class RemoveOldVersion(UpgradeStep):
    """Remove the old cluster's directories."""


@dataclass(frozen=True, slots=True)
class RevertUpgrade:
    """Stop the programs of a cancelled upgrade, remove its files, and make the old cluster usable.
    Runs like an UpgradeStep."""


@dataclass(frozen=True, slots=True)
class Slots:
    """On a primary, keep physical slots for `members`, and drop those of others. On a standby, keep
    those of `downstreams`, and drop the slots left from its time as a primary."""

    members: tuple[str, ...]
    downstreams: tuple[str, ...] = ()
    """The members that stream from this standby."""
    cascading: tuple[tuple[str, int], ...] = ()
    """The members that may stream from a cascading upstream, with their replay LSNs: their idle
    slots keep the WAL from there on."""


@dataclass(frozen=True, slots=True)
class RunScript:
    """Run one of the operator's scripts in the background, after killing any script that still
    runs. `number` identifies this run. Answer: ScriptEnded."""

    name: str
    number: int
    command: tuple[str, ...] = field(repr=False)


@dataclass(frozen=True, slots=True)
class KillScript:
    """Kill the running script. There is no answer."""


@dataclass(frozen=True, slots=True)
class FindLosses:
    """Look for what an automatic failback to `candidate` would destroy: running backups on this
    primary or on `candidate` and, if `unlogged` is set, rows in unlogged tables. `at` is the time
    of the request. Answer: LossesFound."""

    candidate: str
    unlogged: bool
    at: float


@dataclass(frozen=True, slots=True)
class Probe:
    """Make a new connection to a peer's PostgreSQL. Answer: Probed."""

    name: str


@dataclass(frozen=True, slots=True)
class Deadline:
    """Have the guard suspend PostgreSQL at `at` (None: never), and let it run until then. The guard
    kills it `grace` seconds after that, or when this agent ends."""

    at: float | None
    grace: float = 0.0


@dataclass(frozen=True, slots=True)
class Suspend:
    """Have the guard suspend PostgreSQL from `at` on (None: never), and let it run until then.
    Answer: SuspendConfirmed, unless the guard is of an older release. `number` distinguishes it
    from an earlier effect with the same time."""

    at: float | None
    number: int


@dataclass(frozen=True, slots=True)
class Publish:
    """Send the record to every entry point, and to every peer but those in `skipped`."""

    record: Record
    skipped: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class PutMember:
    """Put the record in the DCS as this member's key. Answer: MemberPut."""

    record: Record
    if_absent: bool = False
    """Whether to write only if the key is missing. Such a request tests whether the DCS accepts
    writes, without adding a version of an existing key."""


@dataclass(frozen=True, slots=True)
class RemoveMember:
    """Remove the DCS key of a member that was taken out of the cluster. There is no answer: the
    core asks again for as long as the key is there."""

    name: str


@dataclass(frozen=True, slots=True)
class Announce:
    """An event for people: what happened and why."""

    event: str
    why: str
    term: int = 0
    member: str = ""
    outage: float = 0.0
    how: str = ""


@dataclass(frozen=True, slots=True)
class Exit:
    """Stop the guard (nothing runs any more) and end the agent."""


@dataclass(frozen=True, slots=True)
class Detach:
    """End the agent; guard and PostgreSQL go on until the next agent takes them over."""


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
    | Checkpoint
    | Initdb
    | Rewind
    | Clone
    | SetAside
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
Effect = (
    WriteRegister
    | UpgradeEffect
    | PostgresEffect
    | PrepareClone
    | Barrier
    | Slots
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
