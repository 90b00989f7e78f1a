"""The state of one agent's core: everything that decisions are made from lives here."""

from collections import deque
from dataclasses import dataclass, field, replace

from pgregent.core.backoff import Retry
from pgregent.core.effects import (
    Announce,
    Barrier,
    Effect,
    PostgresEffect,
    PrepareClone,
    RunScript,
    Suspend,
    WriteRegister,
)
from pgregent.core.events import Promoted
from pgregent.core.running_operations import (
    AcceptingLoss,
    Leaving,
    Reinitializing,
    Restarting,
    RestoreWork,
    Shutdown,
    SwitchingOver,
    UpgradeWork,
    Upgrading,
)
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.record import PoolerReport, Record, Suspicion, Vote
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet
from pgregent.core.types.settings import Settings

BEATS_PER_RUN = 1 << 32
DCS_RECORD_TTL = 1.5
"""Seconds for which a member's record from the DCS counts as current."""
MIN_SHORT_LEASE = 1.0
"""Seconds. Ten heartbeats a second could not keep a shorter lease renewed."""


@dataclass(frozen=True, slots=True)
class Promise:
    """A primary's promise of a short lease of `seconds`. It holds for an election that replaces
    register `seq`, and that this member sees by `until`."""

    seq: int
    seconds: float
    until: float


@dataclass(slots=True)
class ShortLease:
    """The short lease of this primary; see core/short_lease.py."""

    seconds: float = MIN_SHORT_LEASE
    seq: int = 0
    promised_at: dict[Incarnation, float] = field(default_factory=dict[Incarnation, float])
    """When each standby may last have got a promise under register `seq`."""
    holders: tuple[str, ...] = ()
    """The ids of the standbys that the next heartbeat makes a promise to."""
    suspend_at: float | None = None
    """The time that the guard was last sent; None: never; -inf: an earlier agent may have sent
    one."""
    pending: Suspend | None = None
    """The last command, until the guard has confirmed it."""
    confirmed: bool = False
    """Whether the guard certainly has a time."""
    sent_at: float = float("-inf")
    silent_at: dict[str, float] = field(default_factory=dict[str, float])
    """When each standby's promise was revoked, or when it was last silent after that."""

    @classmethod
    def inherited(cls, durable: Durable, now: float) -> "ShortLease":
        """The short lease of a server that may be running, and for which any promise may have been
        made, for example by the previous agent."""
        lease, register = cls(suspend_at=float("-inf")), durable.register
        if register is not None and register.rules and register.primary == durable.incarnation:
            members = register.sync_set.members if register.sync_set.asynchronous else ()
            lease.seq, lease.promised_at = register.seq, dict.fromkeys(members, now)
        return lease


@dataclass(slots=True)
class Peer:
    """What is known of another member."""

    record: Record | None = None
    voted_at: float = float("-inf")
    """When its newest vote was first heard."""
    heard_at: float = float("-inf")
    returned_at: float = float("-inf")
    """When a heartbeat last ended a silence of `suspect_after` or more."""
    closed: bool = False
    """Whether the peer's kernel closed the channel, and the peer has not been heard since."""
    closed_at: float = float("-inf")
    probed_ok_at: float = float("-inf")
    probed_bad_at: float = float("-inf")
    not_primary_since: float = float("inf")
    """Since when the peer has neither been a running primary nor made progress with its replay."""
    probing: bool = False
    probe_asked_at: float = float("-inf")
    granted_at: float = float("-inf")
    granted_term: int = 0
    promise: Promise | None = None
    agent_restarts: int = 0
    """The term in which the peer's agent announced its restart; 0 if it did not, or if the next
    agent has been heard over the channel."""
    awaited_at: float = float("-inf")
    """When this member sent the newest announcement of its own agent's restart that the peer has
    answered."""
    duplicate: str = ""
    """The address of a second agent that uses the peer's name; else empty."""
    duplicate_reported: str = ""
    """The duplicate that was reported last."""
    beat_seen: int = -1
    beat_changed_at: float = float("-inf")
    """When its heartbeat in the DCS was last seen to change."""
    stalled_at: float = float("-inf")
    """When it last reported a fault of its server."""
    sessions_fail: bool = False
    """Whether new sessions failed on its server when that last ran."""
    advanced_at: float = float("-inf")
    """When its end of WAL was last heard to advance."""
    primary_wal_end: Position | None = None
    """The end of WAL that it reported in its last term as the primary."""

    def update(self, record: Record, now: float) -> None:
        """Store `record` as the peer's newest one."""
        before = self.record.vote if self.record is not None else None
        if record.vote is not None and (before is None or before.round != record.vote.round):
            self.voted_at = now
        known = self.record.position if self.record is not None else None
        if known is not None and record.position is not None and record.position > known:
            self.advanced_at = now
        if record.state in (PgState.STANDBY, PgState.PRIMARY):
            self.sessions_fail = record.sessions_fail
        self.record = record
        if record.stalled:
            self.stalled_at = now
        term = record.register.term if record.register is not None else 0
        end, wrote = record.position, self.primary_wal_end
        if record.state is PgState.PRIMARY and end is not None and end.timeline == term:
            self.primary_wal_end = end
        elif wrote and record.vote and record.vote.position.timeline == wrote.timeline:
            self.primary_wal_end = max(wrote, record.vote.position)

    @property
    def is_down(self) -> bool:
        """Whether there is positive evidence of a failure: its kernel closed the channel, and a
        later connection to its PostgreSQL failed."""
        return self.closed and self.probed_bad_at >= max(self.closed_at, self.probed_ok_at)


@dataclass(slots=True)
class WalRepair:
    """The repair of the damaged WAL record at `lsn`; see core/damaged_wal.py."""

    lsn: int
    since: float
    attempts: int = 0
    next_at: float = float("-inf")


@dataclass(slots=True)
class ReplayLag:
    """See core/read_only_lag.py."""

    measured_at: float = float("-inf")
    wal_ends: deque[tuple[float, int]] = field(default_factory=deque[tuple[float, int]])
    """When the primary was first seen to have reached each LSN, the oldest first."""
    exceeded_at: dict[str, float] = field(default_factory=dict[str, float])
    """The standbys that lag, and when each was last too far behind to return."""


@dataclass(slots=True)
class Script:
    """A script that was started in `term`; see core/scripts.py."""

    effect: RunScript
    term: int
    since: float
    wanted_at: float = float("-inf")
    ended: bool = False


@dataclass(slots=True)
class ServerRun:
    """State that is valid for one run of PostgreSQL; the next run begins with these defaults."""

    upstream: Incarnation | None = None
    upstream_term: int = 0
    """The member that this standby was last configured to stream from, and in which term."""
    upstream_address: tuple[str, int] = ("", 0)
    """The host and port in the last requested primary_conninfo."""
    application_name: str = ""
    """The application_name in the last requested primary_conninfo."""
    sealed_timeline: int = 0
    """The newest timeline that this sealed server has; 0 if it may still take WAL."""
    requested_term: int = 0
    """The term of the last request to stream from a member, finished or not; 0: none."""
    applied: SyncSet | None = None
    """The sync set in PostgreSQL's synchronous_standby_names; None: unknown."""
    barrier: Barrier | None = None
    """The barrier in progress."""
    confirmed: SyncSet | None = None
    """The applied sync set, once a barrier was acknowledged under it."""
    missing_since: dict[Incarnation, float] = field(default_factory=dict[Incarnation, float])
    """Since when each member of this primary's sync set has not been streaming."""
    opened: bool = False
    """Whether this primary has begun to accept writes."""
    closed_to_clients: bool = True
    """Whether clients may still be locked out: the server was started as a primary, or it is
    unknown how it was started."""
    written_seq: int = -1
    """The newest seq that a CAS of this agent produced during this run."""
    confirmed_deadline: float | None = None
    """The last deadline that the guard has confirmed."""
    short_lease: ShortLease = field(default_factory=ShortLease)
    resumed_at: float = float("-inf")
    """When the guard last ended a suspension."""
    silent_since: float = float("-inf")
    """The time of its last response, plus the seconds for which this agent was frozen since."""
    vote: Vote | None = None
    archive_read: bool = False
    """Whether the Seal behind the vote first took all WAL from the upstream cluster's archive."""
    catching_up: bool = False
    """Whether this voter has fetched WAL from another one since it voted, so that it may have more
    WAL than its vote says."""
    wal_end_unreadable: bool = False
    """Whether the end of this stopped server's WAL could not be read from disk."""
    streaming_steadily: bool = False
    """Whether the last two observations showed this standby streaming. One can mislead: PostgreSQL
    shows "streaming" briefly at each attempt, even if the primary has removed the WAL."""
    stuck_lsn: int = -1
    """The end of WAL when a standby that does not stream last made progress."""
    repair: WalRepair | None = None
    replay_lsn: int = 0
    """The replay position at the last observation."""
    wal_end: int = 0
    without_wal_since: float = float("inf")
    """Where this standby's WAL ended at the last observation, and since when it has got none
    although its upstream has more."""
    lags_since: float = float("inf")
    lagged_for: float = 0.0
    """Since when, and for how long by the last observation, all standbys of this asynchronous
    primary have lagged too much to take over."""


@dataclass(slots=True)
class State:
    """One agent. `now` is the time of the event being handled (CLOCK_BOOTTIME in production)."""

    settings: Settings
    durable: Durable
    started_at: float
    now: float = 0.0
    awake_since: float = float("-inf")
    """When this process last resumed after being frozen: silence before that means nothing."""
    contact_at: float = float("-inf")
    """When a peer or the DCS last responded."""
    isolated: tuple[float, float] = (float("-inf"), float("-inf"))
    """The start and end of the last long interval in which none of them did."""
    damped_until: float = float("-inf")
    undamped_term: int = 0
    """See core/failover/damping.py."""
    epoch: float = 0.0
    postgres: Postgres = field(default_factory=Postgres)
    peers: dict[str, Peer] = field(default_factory=dict[str, Peer])
    poolers: dict[str, tuple[PoolerReport, float]] = field(
        default_factory=dict[str, tuple[PoolerReport, float]]
    )
    """Each pooler's last report, and when it came."""
    replay_lag: ReplayLag = field(default_factory=ReplayLag)
    pooler_check: int = 0
    """See Record. No decision depends on it."""
    poolers_replaced_at: dict[str, float] = field(default_factory=dict[str, float])
    """When a report last came from another process than the one just before it."""

    # the DCS as last seen
    read_at: float = float("-inf")
    """When the last linearizable read that showed the newest register was asked for."""
    confirmed_at: float = float("-inf")
    """As `read_at`, but of the last read that showed no election."""
    dcs_ok: bool = False
    """Whether the last read of the DCS, and the last write of this member's key, succeeded."""
    dcs_reads: bool = False
    put_failure: str = ""
    own_dcs_record: Record | None = None
    """This member's key, as last read from the DCS."""
    dcs_error: str = "not read yet"
    dcs_foreign: bool = False
    """The DCS shows another cluster's register, which may have the same seq."""
    register_absent: bool = False
    """A read showed that there is no register, and this member never saw one."""
    absent_since: float = float("-inf")
    """When a read first showed that there is no register."""
    register_lost: bool = False
    """The register in the DCS is missing, or older than the copy on this member's disk."""
    lost_seq: int = 0
    """The seq that the DCS shows after the loss; 0: no register."""
    lost_beat: int = 0
    """The first heartbeat that this member sent after it saw the loss: a peer's record that
    mentions this heartbeat is newer than the loss."""
    restore_blocker: str = ""
    """Why this member does not restore the lost register."""
    register_seen_at: float = float("-inf")
    """When the register's term, round or election was last seen to change."""
    seq_seen_at: float = float("-inf")

    # work in progress: at most one of each kind
    cas: WriteRegister | None = None
    pg: PostgresEffect | None = None
    script: Script | None = None
    scripts: int = 0
    pre_promote_retry: Retry | None = None
    """Not among `retries`: its failure causes an election, which would reset the pause."""
    effects_done: int = 0
    retries: dict[str, Retry] = field(default_factory=dict[str, Retry])
    """The work that has failed, by kind; see core/retries.py."""
    retries_election: tuple[int, int, Incarnation] | None = None
    """The term, round and primary for which their pauses hold."""
    cas_failed_at: float = float("-inf")
    cas_expected: int = 0
    """The seq that the last CAS expected."""

    server: ServerRun = field(default_factory=ServerRun)
    exited_at: float = float("-inf")
    """When the server was last seen to die under this agent."""
    down: bool = False
    """This primary asks another member to take over."""
    started_server: bool = False
    """This agent itself started or promoted the server that runs."""
    announced_sync_set: SyncSet | None = None
    """The sync set whose change was announced last, until the register has it. If the DCS fails to
    store the change, it is retried without another announcement."""
    names_differ: int = 0
    """How many observations in a row showed names other than those of the applied sync set."""
    names_were_empty: bool = True
    barriers: int = 0
    suspends: int = 0
    fenced_on: int = -1
    """The other timeline on which this primary's server was found running, and was stopped."""
    restarted: bool = False
    """This primary's server was started again within its term."""
    reclaim_armed: bool = True
    """A barrier was acknowledged since this primary last cancelled an election."""
    reclaim_round: int = -1
    clone_in_progress: PrepareClone | None = None
    """The base backup that is being taken next to this member's data directory."""
    clone_ready: PrepareClone | None = None
    """The base backup that is complete, and has not replaced the data directory yet."""
    clone_from_primary: bool = False
    """A base backup of a standby has failed: take the next one from the primary."""
    needs_rewind: int = 0
    """The term whose primary this member was seen to be unable to follow; 0: none."""
    diverged_at: int = 0
    """The last result of `diverged_at`, kept while the server is stopped."""
    leader_ran_at: float = float("-inf")
    """When the PostgreSQL of a standby cluster's leader was last known to run."""
    needs_clone: str = ""
    """With `needs_rewind`: why it takes a clone, not a rewind; empty if a rewind will do."""
    clone_failure: str = ""
    """Why the last clone failed and left the old data directory in use; empty if it did not."""
    start_failures: int = 0
    """Starts that failed, or whose server died soon, since it last streamed or served."""
    start_error: str = ""
    """Why the server's last start failed; empty if it did not."""
    server_started_at: float = float("-inf")
    restarted_for_fault_at: float = float("-inf")
    clone_unproven: bool = False
    """Cloned, and not seen streaming since: cloning it again would not help."""
    promotions_failed: int = 0
    """How often PostgreSQL has failed to promote this member since the last success."""
    promotion_failed_at: float = float("-inf")
    promotion: Promoted | None = None
    """The result of this server's promotion; its timeline is the term."""
    stuck_since: float = float("inf")
    stuck_clones: int = 0
    """How often this standby was cloned for lack of WAL since it last streamed."""
    restarted_for_damage_at: int = -1
    """The LSN of the damaged WAL record for which this standby was last restarted."""
    cascade_seen_at: float = float("-inf")
    """When the cascading upstream was last known to be streaming itself."""
    cascade_avoided_until: float = float("-inf")
    """Until when this standby streams from the primary: its cascading upstream sent no WAL."""
    slots_at: float = float("-inf")
    slots: tuple[bool, tuple[str, ...], tuple[str, ...]] = (False, (), ())
    """The newest request about slots: whether it was made as the primary, all members, and those
    that stream from this standby."""

    has_served: bool = False
    """This agent has seen its server serve as the primary: the machine was not restored since."""
    wal_check_started_at: float = float("inf")
    """When this primary's server was last started as a standby, to check its WAL."""
    wal_verified: bool = False
    """Whether this primary has verified that it lost no WAL. Then it may start as a primary."""
    wal_high_water: dict[str, Position] = field(default_factory=dict[str, Position])
    """The WAL position that each member has certainly reached, by incarnation id."""
    reported_wal_ends: dict[str, Position] = field(default_factory=dict[str, Position])
    """The end of WAL that each asynchronous primary has reported, by incarnation id."""
    voted_at: float = float("-inf")
    voted_end: Position | None = None
    """The end of WAL in this member's last vote."""
    suspicion: Suspicion | None = None
    suspected_at: float = float("-inf")
    served_at: float = float("-inf")
    """When a primary was last known to accept writes."""
    unconfirmed: dict[str, tuple[int, float]] = field(default_factory=dict[str, tuple[int, float]])
    """For each walsender with unconfirmed WAL, by lower-case application_name: the LSN that it
    confirmed last, and when."""

    # running operations
    leaving: Leaving | None = None
    switchover: SwitchingOver | None = None
    restarting: Restarting | None = None
    demoting: Shutdown | None = None
    """This primary shuts down to become the leader of a standby cluster."""
    upgrading: Upgrading | None = None
    upgrade_work: UpgradeWork = field(default_factory=UpgradeWork)
    restore_work: RestoreWork = field(default_factory=RestoreWork)
    reinitializing: Reinitializing | None = None
    accepted_loss: AcceptingLoss | None = None
    switchovers_ended: int = 0
    """How many switchovers this agent has ended, whether another primary came of them or not."""
    switchover_failure: str = ""
    """Why the last switchover ended without another primary; empty if there is one."""
    restart_failure: str = ""
    """Why the last restart was refused or cancelled; empty if it was not."""
    accepted_loss_failure: str = ""
    """Why the last accepted loss did not make this member the primary."""
    removing: dict[str, float] = field(default_factory=dict[str, float])
    """The members that are being removed, and when deleting their keys was last tried."""
    problems_seen: dict[Problem, float] = field(default_factory=dict[Problem, float])
    """The problems that were announced, and when each was last observed."""
    exiting: bool = False
    agent_restart_since: float = float("inf")
    """When this agent began to announce its restart; inf if it does not."""
    deadline: float | None = None
    deadline_sent_at: float = float("-inf")
    beat: int = 0
    sent_at: dict[int, float] = field(default_factory=dict[int, float])
    published: Record | None = None
    published_at: float = float("-inf")
    mark_delegated: bool = False
    """Whether the last write of this member's key left its WAL position to the primary's key."""
    put_at: float = float("-inf")
    put_vote: Vote | None = None
    settled: bool = False
    """The result of `pace.is_settled` after the last decision."""
    why: str = "starting"
    why_annotated: tuple[str, str] = ("", "")
    """The last decision's `why`, before and after errors were added to it."""
    out: list[Effect] = field(default_factory=list[Effect])

    @classmethod
    def at_start(cls, settings: Settings, durable: Durable, now: float, epoch: float) -> "State":
        """The state of an agent that starts. Its heartbeat numbers are above those of earlier
        agents, even if the clock was set back, so peers never take an old record for a new one."""
        beat = max(int(epoch * 1000), durable.beats)
        durable = replace(durable, beats=beat + BEATS_PER_RUN)
        # An earlier agent may have had the server take WAL from another voter.
        electing = durable.register is not None and durable.register.electing
        server = ServerRun(requested_term=durable.told, catching_up=electing)
        server.short_lease = ShortLease.inherited(durable, now)
        state = cls(settings, durable, started_at=now, now=now, beat=beat, server=server)
        if electing:
            state.register_seen_at = now
        return state

    @property
    def me(self) -> Incarnation:
        """This member as the protocol counts it now."""
        return self.durable.incarnation

    @property
    def register(self) -> Register | None:
        """The newest register seen, which is on disk before anything follows from it."""
        return self.durable.register

    @property
    def is_primary(self) -> bool:
        """Whether the newest register names this very incarnation as the primary."""
        register = self.durable.register
        named = register is not None and register.primary == self.durable.incarnation
        return named and not self.is_standby_leader

    @property
    def is_standby_leader(self) -> bool:
        """Whether this member is the leader of a standby cluster."""
        register = self.durable.register
        return register is not None and register.follows and register.primary.name == self.me.name

    def allow_start(self, may_start: bool) -> None:
        """Record on disk whether the stopped server may be started while the cluster is paused."""
        if self.durable.may_start != may_start:
            self.durable = replace(self.durable, may_start=may_start)

    @property
    def reads_archive(self) -> bool:
        """Whether this is a running standby that may get all its WAL from an archive."""
        restores = self.is_standby_leader and self.postgres.has_restore_command
        has_no_host = restores and not self.settings.follows_host
        return (self.settings.nostream or has_no_host) and self.postgres.state is PgState.STANDBY

    @property
    def priority(self) -> int:
        """The tie-breaker between members with the same end of WAL: 0, the lowest, if consumers of
        logical slots would miss commits here."""
        return 0 if self.postgres.lacks_slots else self.settings.priority

    @property
    def reinit_from_leader(self) -> bool:
        """Whether the next clone has to be taken from the primary by pg_basebackup."""
        requested = self.reinitializing is not None and self.reinitializing.from_leader
        return requested or self.restore_work.is_emptied

    @property
    def is_withdrawing(self) -> bool:
        """Whether this member asks to be removed from the sync set and from elections."""
        replaced = self.reinitializing is not None and self.clone_ready is not None
        return self.leaving is not None or replaced

    @property
    def shutdowns(self) -> list[Shutdown]:
        """The running operations that shut PostgreSQL down."""
        running = (self.leaving, self.switchover, self.restarting, self.demoting, self.upgrading)
        return [operation for operation in running if operation]

    @property
    def holding(self) -> bool:
        """Whether the entry point is to hold new connections for a planned shutdown."""
        return any(operation.holding for operation in self.shutdowns)

    @property
    def restart_is_starting(self) -> bool:
        """Whether a restart has stopped PostgreSQL, and has yet to start it."""
        return self.restarting is not None and self.restarting.stopped

    @property
    def stays_stopped(self) -> bool:
        """Whether the server stays stopped: the cluster is paused, and somebody shut it down
        cleanly. After a crash, or if the guard stopped it, it is started again."""
        put_down = self.postgres.clean or self.postgres.state is PgState.ABSENT
        return self.settings.paused and not self.durable.may_start and put_down

    @property
    def has_foreign_data(self) -> bool:
        """Whether the data directory belongs to another cluster."""
        register, own = self.register, self.postgres.system_id
        if register is None or not register.system_id or not own:
            return False
        return own != register.system_id and self.durable.stage is Stage.NONE

    @property
    def is_kept(self) -> bool:
        """Whether this member keeps the old version's data after an upgrade."""
        return self.register is not None and self.register.kept_member == self.me.name

    @property
    def is_as_upgraded(self) -> bool:
        """Whether the stopped server is as pg_upgrade has left the primary: it looks like a primary
        that was shut down, but has written no WAL."""
        upgrade = self.register.committed_upgrade if self.register is not None else None
        at = (self.postgres.disk_timeline, self.postgres.checkpoint_lsn)
        return upgrade is not None and at == (upgrade.term, upgrade.start_lsn)

    @property
    def observing_since(self) -> float:
        """Since when this agent could have received a response from its server."""
        return max(self.started_at, self.exited_at, self.awake_since, self.server.resumed_at)

    @property
    def running(self) -> bool:
        """Whether PostgreSQL answers here."""
        return self.postgres.state in (PgState.STANDBY, PgState.PRIMARY)

    def peer(self, name: str) -> Peer:
        """The peer's entry; a new one if the peer was unknown."""
        found = self.peers.get(name)
        if found is None:
            found = self.peers[name] = Peer()
        return found

    def recent_record(self, name: str, within: float | None = None) -> Record | None:
        """The peer's record if it was heard within `within` seconds (default suspect_after)."""
        peer = self.peers.get(name)
        limit = self.settings.suspect_after if within is None else within
        if peer is None or peer.record is None or peer.closed or self.now - peer.heard_at > limit:
            return None
        return peer.record

    def recent_record_or_dcs(self, name: str) -> Record | None:
        """The peer's record if it arrived recently, over the channel or through the DCS. The DCS
        counts too, since a firewall may separate the agents."""
        record = self.recent_record(name)
        peer = self.peers.get(name)
        if record is None and peer is not None:
            fresh = self.now - peer.beat_changed_at <= DCS_RECORD_TTL
            return peer.record if fresh else None
        return record

    def announce(self, event: str, why: str, *, outage: float = 0.0, how: str = "") -> None:
        """Add an event for people: what was decided, and why in one sentence."""
        term = self.register.term if self.register else 0
        self.out.append(Announce(event, why, term, self.me.name, outage, how))
