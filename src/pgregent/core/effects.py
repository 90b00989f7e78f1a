"""What the core asks the adapters to do; core/events.py has their answers."""

from dataclasses import dataclass, field

from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Position, Register, Restore, SyncSet, Upgrade


@dataclass(frozen=True, slots=True)
class WriteRegister:
    """CAS the register from `expected` (its seq; 0: absent) to `register`. Answer: CasAnswer."""

    expected: int
    register: Register


@dataclass(frozen=True, slots=True)
class Start:
    """Start PostgreSQL. With `sync_set`: as the primary, closed to clients until AdmitClients.
    Without: as a standby of `upstream` (None: sealed). The guard gets `deadline` before the server
    starts."""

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
    """Stop PostgreSQL until no process of it is left. Not immediate: a fast shutdown, for as long
    as it makes progress."""

    immediate: bool
    hands_over: bool = field(default=False, compare=False)
    """Answer once the primary has shut down and sent its WAL, even if its postmaster is still
    exiting. It is the same shutdown, so neither kind replaces the other."""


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
    """Stream from `source`, another sealed voter of this election, until this member's WAL reaches
    `until`, and seal again. Answer: Sealed. This acknowledges no commit of the old primary: neither
    of the two takes WAL from it any more."""

    round: int
    source: Incarnation
    until: int
    later_timeline: bool = False
    """`until` is on another timeline than this member's WAL, so a torn record stays incomplete."""


@dataclass(frozen=True, slots=True)
class ReadWalEnd:
    """Find the end of this stopped server's WAL, without starting it. Answer: Sealed."""

    round: int


@dataclass(frozen=True, slots=True)
class CompleteWal:
    """Take the WAL that this standby lacks from the disk of `source`, a voter whose server is
    stopped or locked, until the WAL comes to `until`, and seal again. Answer: Sealed."""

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
    """Set synchronous_standby_names, and confirm that on a new connection. `all_walsenders`:
    terminate each walsender that does not show the new names, since it could release commits under
    an older k."""

    sync_set: SyncSet
    checkpoint: bool
    all_walsenders: bool = False


@dataclass(frozen=True, slots=True)
class Barrier:
    """Commit on a new connection, and wait until that is acknowledged without a warning. `number`
    distinguishes it from an earlier barrier under the same sync set."""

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
    """pg_rewind from `source` (after a CHECKPOINT there). First keep the WAL from `lost_from` on
    elsewhere: it may hold acknowledged commits that nobody else has. 0: there are none."""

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
    """See PrepareClone."""
    backup_of: str = ""
    """A system identifier: `source` is down, so restore a backup of that cluster instead."""


@dataclass(frozen=True, slots=True)
class SetAside:
    """Rename the stopped server's data directory, which is from before `restore`, and keep it for
    good. With `install`, the prepared directory takes its place. This ends a PrepareClone, and can
    be repeated after an interruption."""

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
    """Change to the new version's programs. `keep`: the new cluster becomes the data directory;
    otherwise it is removed. The server is stopped. Result: Installed."""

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
    """Run one of the operator's scripts beside other effects, and kill any earlier one. `number`
    distinguishes it from those. Answer: ScriptEnded."""

    name: str
    number: int
    command: tuple[str, ...] = field(repr=False)


@dataclass(frozen=True, slots=True)
class KillScript:
    """Kill the running script. There is no answer."""


@dataclass(frozen=True, slots=True)
class FindLosses:
    """Look for backups on this primary and on `candidate`, and if `unlogged`, for unlogged tables
    with rows. `at` is the time of the request. Answer: LossesFound."""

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
    """Do not overwrite an existing key. That tests whether the DCS accepts writes, and adds nothing
    to its history."""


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
