"""The state of the local PostgreSQL: of its present run, and of all runs under this agent."""

from dataclasses import dataclass, field

from pgregent.core.effects import Barrier, Suspend
from pgregent.core.timing import MIN_SHORT_LEASE
from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Vote
from pgregent.core.types.register import Incarnation, Position, SyncSet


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

    def has_expired(self, now: float) -> bool:
        """Whether the last time that this agent sent its guard has passed."""
        return self.suspend_at is not None and float("-inf") < self.suspend_at <= now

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
class WalRepair:
    """The repair of the damaged WAL record at `lsn`; see core/damaged_wal.py."""

    lsn: int
    since: float
    attempts: int = 0
    next_at: float = float("-inf")


@dataclass(slots=True)
class ServerRun:
    """Valid for one run of PostgreSQL; the next run begins with these defaults."""

    written_seq: int = -1
    """The newest seq that a CAS of this agent produced during this run."""
    is_standby: bool = False
    may_be_promoted: bool = False
    """Whether it was a standby when its state was last known, and was asked to end that."""
    deadline: float | None = float("-inf")
    repeat_deadline_at: float = float("-inf")
    """The deadline that the guard was last sent (-inf: unknown), and when to send it again."""
    confirmed_deadline: float | None = None
    """The last deadline that the guard has confirmed."""
    suspended_at: float = float("inf")
    resumed_at: float = float("-inf")
    """When the guard reported the present suspension, and the end of the last one."""
    observed_at: float = float("-inf")
    """When the last poll of the server ended."""
    silent_since: float = float("-inf")
    """The time of its last response, plus the seconds for which this agent was frozen since."""

    # as a primary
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
    short_lease: ShortLease = field(default_factory=ShortLease)
    names_differ: int = 0
    """How many observations in a row showed names other than those of the applied sync set."""
    unconfirmed: dict[str, tuple[int, float]] = field(default_factory=dict[str, tuple[int, float]])
    """For each walsender with unconfirmed WAL, by lower-case application_name: the LSN that it
    confirmed last, and when."""
    blocked_since: float = float("inf")
    """Since when too few standbys confirm the commits of this open primary."""
    lags_since: float = float("inf")
    lagged_for: float = 0.0
    """Since when, and for how long by the last observation, all standbys of this asynchronous
    primary have lagged too much to take over."""

    # as a standby
    upstream: Incarnation | None = None
    upstream_term: int = 0
    """The member that this standby was last configured to stream from, and in which term."""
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
    """The end of WAL when a standby that does not stream last made progress, and when that was."""
    repair: WalRepair | None = None
    replay_lsn: int = 0
    """The replay position at the last observation."""
    wal_end: int = 0
    without_wal_since: float = float("inf")
    """Where this standby's WAL ended at the last observation, and since when it has got none
    although its upstream has more."""

    # as a voter
    sealed_timeline: int = 0
    """The newest timeline that this sealed server has; 0 if it may still take WAL."""
    vote: Vote | None = None
    voted_at: float = float("-inf")
    highest_vote: Position = Position(0, 0)  # noqa: RUF009
    awaited_primary_at: float = float("-inf")
    """When an election last had to wait for an asynchronous primary, or its lease."""
    archive_read: bool = False
    """Whether the Seal behind the vote first took all WAL from the upstream cluster's archive."""
    catching_up: bool = False
    """Whether this voter has fetched WAL from another one since it voted, so that it may have more
    WAL than its vote says."""
    wal_end_unreadable: bool = False
    """Whether the end of this stopped server's WAL could not be read from disk."""


@dataclass(slots=True)
class Process:
    """What outlasts a run and a role. A primary that was replaced may still be running."""

    effects_done: int = 0
    """Observations from before the last effect are outdated."""
    started_at: float = float("-inf")
    exited_at: float = float("-inf")
    """When this agent last started the server, and when it last saw it end."""
    is_own: bool = False
    """Whether this agent itself started or promoted the server."""
    has_served: bool = False
    """This agent has seen its server serve as the primary: the machine was not restored since."""
    may_have_served: int | None = None
    """The last term in which this member may have acknowledged commits. It begins as the first term
    that the agent reads from the DCS, since the state directory may be from a snapshot."""
    start_failures: int = 0
    """Starts that failed, or whose server died soon, since it last streamed or served."""
    start_error: str = ""
    """Why the server's last start failed; empty if it did not."""
    restarted_for_fault_at: float = float("-inf")
    promotions_failed: int = 0
    """How often PostgreSQL has failed to promote this member since the last success."""
    promotion_failed_at: float = float("-inf")
    names_were_empty: bool = True
    """Whether synchronous_standby_names may have been empty since the last checkpoint."""
    barriers: int = 0
    suspends: int = 0
    """These number the requests, so that a late reply is not taken for a newer request's."""
