"""The state of the local PostgreSQL: of its present run, and of all runs under this agent."""

from dataclasses import dataclass, field

from pgregent.core.effects import Barrier, Checkpoint, Suspend
from pgregent.core.timing import MIN_SHORT_LEASE
from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Vote
from pgregent.core.types.register import Incarnation, Position, SyncSet


@dataclass(slots=True, kw_only=True)
class ShortLease:
    """An asynchronous primary's promises to its standbys that its PostgreSQL is frozen `seconds`
    after losing contact with them, which allows a faster failover. Also holds the matching orders
    to the guard, the watchdog process that freezes it; see core/fencing/short_lease.py."""

    seconds: float = MIN_SHORT_LEASE
    seq: int = 0
    promised_at: dict[Incarnation, float] = field(default_factory=dict[Incarnation, float])
    """The last time at which each standby may have been promised the short lease, under version
    `seq` of the register."""
    holders: tuple[str, ...] = ()
    """The ids of the standbys to which this primary's next heartbeat promises that it stops serving
    soon after losing contact with them (the short lease)."""
    suspend_at: float | None = None
    """The time at which the guard was last ordered to suspend PostgreSQL. None: no suspension is
    scheduled. -inf: unknown, since an earlier agent may have scheduled one."""
    pending: Suspend | None = None
    """The last order sent to the guard about the suspension, until the guard has confirmed it."""
    confirmed: bool = False
    """Whether the guard has confirmed that it has a time at which to suspend PostgreSQL."""
    sent_at: float = float("-inf")
    silent_at: dict[str, float] = field(default_factory=dict[str, float])
    """For each standby whose promise of a short lease was revoked, when it was last
    unresponsive."""

    def has_expired(self, now: float) -> bool:
        """Whether the time at which this agent ordered the guard to suspend PostgreSQL has
        passed."""
        return self.suspend_at is not None and float("-inf") < self.suspend_at <= now

    @classmethod
    def inherited(cls, durable: Durable, now: float) -> ShortLease:
        """A new agent's initial state for a server that may already be running. If this member is
        an asynchronous primary, assume that the previous agent has just promised every standby to
        freeze PostgreSQL soon after losing contact (the short lease)."""
        lease = cls(suspend_at=float("-inf"))
        register = durable.register
        if register is not None and register.sync_sets and register.primary == durable.incarnation:
            members = register.sync_set.members if register.sync_set.asynchronous else ()
            lease.seq = register.seq
            lease.promised_at = dict.fromkeys(members, now)
        return lease


@dataclass(slots=True, kw_only=True)
class WalRepair:
    """The repair of the damaged WAL record at `lsn`; see core/wal/damaged_wal.py."""

    lsn: int
    since: float
    attempts: int = 0
    next_at: float = float("-inf")


@dataclass(slots=True, kw_only=True)
class QuietWalsender:
    """A walsender whose standby has confirmed nothing after `flush_lsn`, although there has been
    more WAL from `since` on."""

    flush_lsn: int
    since: float
    ended_at: float = float("-inf")
    """When the agent last tried to terminate it."""


@dataclass(slots=True, kw_only=True)
class ServerRun:
    """What the agent knows of one run of PostgreSQL. Each new run begins with these defaults."""

    written_seq: int = -1
    """The newest version (`seq`) of the register that this agent wrote during this run of the
    server."""
    is_standby: bool = False
    """Whether the server was a standby when its state was last known."""
    may_be_promoted: bool = False
    """Whether a promotion of the server was requested, so that it may become a primary at any
    time."""
    deadline: float | None = float("-inf")
    """When this primary's right to serve (lease) ends, as last sent to the guard, the watchdog
    process that enforces it. None: no limit; -inf: unknown."""
    slack: float = 0.0
    """How long after `deadline` a watchdog device may reset the host, as last sent to the guard."""
    repeat_deadline_at: float = float("-inf")
    """When to send the lease's deadline to the guard again, in case the guard has missed it."""
    confirmed_deadline: float | None = None
    """The last time limit for serving as the primary that the guard (the watchdog process) has
    confirmed."""
    confirmed_slack: float = 0.0
    """The `slack` that the guard has confirmed with that limit."""
    suspended_at: float = float("inf")
    """When the guard reported that it had suspended PostgreSQL; inf while it is not suspended."""
    resumed_at: float = float("-inf")
    """When the guard last reported that it had resumed the suspended PostgreSQL."""
    observed_at: float = float("-inf")
    """When the last poll of the server ended."""
    silent_since: float = float("-inf")
    """The time from which the server counts as silent: its last response, moved forward by the
    seconds for which this agent itself has been frozen since."""
    checkpoint: Checkpoint | None = None
    """The running checkpoint that prepares a planned shutdown."""
    has_no_sessions: bool = False
    """Whether a `Stop` has ended the last run, and no start has been requested since; see
    core/remaining_sessions.py."""

    # as a primary
    applied: SyncSet | None = None
    """The sync set in PostgreSQL's synchronous_standby_names; None: unknown."""
    barrier: Barrier | None = None
    """The running test commit (barrier), which shows that a synchronous standby set is in
    effect."""
    confirmed: SyncSet | None = None
    """The synchronous standby set that an acknowledged test commit (barrier) has shown to be in
    effect. Some sets of synchronous_mode_strict need no such test."""
    missing_since: dict[Incarnation, float] = field(default_factory=dict[Incarnation, float])
    """Since when each member of this primary's sync set has not been streaming."""
    opened: bool = False
    """Whether this primary has begun to accept writes."""
    closed_to_clients: bool = True
    """Whether PostgreSQL may still reject clients. The agent locks clients out when it starts a
    server as a primary, and assumes the same if it does not know how the server was started."""
    short_lease: ShortLease = field(default_factory=ShortLease)
    names_differ: int = 0
    """How many observations in a row showed another synchronous_standby_names than the agent has
    set."""
    unconfirmed: dict[str, tuple[int, float]] = field(default_factory=dict[str, tuple[int, float]])
    """For each walsender with unconfirmed WAL, by lower-case application_name: the LSN that it
    confirmed last, and when."""
    quiet_walsenders: dict[int, QuietWalsender] = field(default_factory=dict[int, QuietWalsender])
    """The walsenders with unconfirmed WAL by process id, since a member's next walsender has the
    same name."""
    blocked_since: float = float("inf")
    """Since when this primary's commits have been blocked because too few standbys confirm them."""
    lags_since: float = float("inf")
    """Since when all standbys of this asynchronous primary have lagged too much to take over."""
    lagged_for: float = 0.0
    """For how many seconds, at the last observation, all standbys had lagged too much to take
    over."""

    # as a standby
    upstream: Incarnation | None = None
    upstream_term: int = 0
    """The term in which this standby was last configured to stream from the member `upstream`."""
    upstream_address: tuple[str, int] = ("", 0)
    """The host and port in the last requested primary_conninfo."""
    application_name: str = ""
    """The application_name in the last requested primary_conninfo."""
    requested_term: int = 0
    """The term of the last request to stream from a member, finished or not; 0: none."""
    streaming_steadily: bool = False
    """Whether the last two observations showed this standby streaming. One can mislead: PostgreSQL
    shows "streaming" briefly at each attempt, even if the primary has removed the WAL."""
    stuck_lsn: int = -1
    stuck_since: float = float("inf")
    """Since when this standby has neither received nor replayed WAL although it should. Its WAL
    ends at `stuck_lsn`."""
    repair: WalRepair | None = None
    replay_lsn: int = 0
    """The replay position at the last observation."""
    wal_end: int = 0
    without_wal_since: float = float("inf")
    """Since when this standby's WAL has stayed at `wal_end` although its upstream has more."""

    # as a voter
    sealed_timeline: int = 0
    """The newest timeline that the server had when it stopped receiving WAL in order to vote
    (sealed); 0 if it may still receive WAL."""
    vote: Vote | None = None
    voted_at: float = float("-inf")
    highest_vote: Position = Position(0, 0)  # noqa: RUF009
    awaited_primary_at: float = float("-inf")
    """When an election last had to wait for the old asynchronous primary to vote or lose its
    lease."""
    archive_read: bool = False
    """In a standby cluster, whether this member fetched all WAL from the upstream cluster's archive
    before it voted."""
    catching_up: bool = False
    """Whether this voter may have fetched WAL from another one since it voted, so that it may have
    more WAL than its vote says."""
    wal_end_unreadable: bool = False
    """Whether the end of this stopped server's WAL could not be read from disk."""


@dataclass(slots=True, kw_only=True)
class Process:
    """Facts about the local PostgreSQL that are kept across its restarts and across changes of
    role. For example, a primary that was replaced may still be running."""

    effects_done: int = 0
    """A counter that grows when an action (effect) on PostgreSQL ends, or the server exits. An
    observation that began at a lower count is outdated."""
    started_at: float = float("-inf")
    exited_at: float = float("-inf")
    """When this agent last saw the server exit."""
    kill_reason: str = ""
    """Why this agent has asked to kill the server, until the event log has that."""
    is_own: bool = False
    """Whether this agent itself started or promoted the server."""
    has_served: bool = False
    """Whether this agent has seen its server serve as the primary. If so, the host cannot have been
    restored from a disk snapshot since, because that would have ended the agent."""
    may_have_served: int | None = None
    """The last term in which this member may have acknowledged commits. A new agent assumes the
    term that it first reads from the DCS, since its own files may be from an old snapshot."""
    start_failures: int = 0
    """How many starts have failed, or were soon followed by a crash, since the server last streamed
    or served."""
    start_error: str = ""
    """Why the server's last start failed; empty if it did not."""
    restarted_for_fault_at: float = float("-inf")
    promotions_failed: int = 0
    """How often PostgreSQL has failed to promote this member since the last success."""
    promotion_failed_at: float = float("-inf")
    names_were_empty: bool = True
    """Whether synchronous_standby_names may have been empty, so that setting it needs a
    checkpoint."""
    barriers: int = 0
    checkpoints: int = 0
    suspends: int = 0
    """These number the test commits, the checkpoints and the suspension orders to the guard, so
    that a late reply is not mistaken for the reply to a newer request."""
