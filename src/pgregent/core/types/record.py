"""What agents and poolers send each other. Other releases read it, so its JSON keys stay.

If you add a heartbeat field that changes constantly, list it in `BEAT_FIELDS` or `WAL_FIELDS` in
core/codec.py. Otherwise every heartbeat makes all peers decide (see core/pace.py).
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pgregent.core.types.large_value import large_value
from pgregent.core.types.observation import PgState, Problem
from pgregent.core.types.problem_kinds import STORAGE_INCOMPLETE, STORAGE_MISSING
from pgregent.core.types.register import Incarnation, Position, Register, stored_as


@dataclass(frozen=True, slots=True)
class UpgradeReport:
    """A standby's report to the primary on the major upgrade `id`: the standby has built its data
    directory for the new version, or `failure` says why it could not."""

    id: int
    failure: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchdogTolerance:
    """What a member with a required watchdog survives as the primary, in seconds."""

    freeze: float
    """The longest standstill after which its host is surely not reset."""
    killed_after: float = 0.0
    """How soon its guard may kill PostgreSQL during a network fault; 0 if it only suspends it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Vote:
    """A member's vote in the election `round`. A vote names no candidate. It reports where the
    member's WAL ends, after the member has stopped receiving WAL from the old primary (sealed)."""

    round: int
    position: Position
    newest_history: int
    """The highest timeline for which the voter has a history file. The next term must be higher."""
    eligible: bool
    """Whether the voter may become the primary. If not, `reason` says why."""
    reason: str = ""
    system_id: str = ""
    priority: int = 1
    """Decides between otherwise equal candidates with the same end of WAL: the highest wins."""


def early_round(seq: int) -> int:
    """The round number for early votes: votes cast while version `seq` of the register shows no
    election yet. The number is negative, so it never equals the round of a recorded election."""
    return -seq


@dataclass(frozen=True, slots=True)
class Suspicion:
    """Why a member believes that the primary of `term` has failed. `has_evidence`: there is more
    evidence than silence."""

    term: int
    has_evidence: bool = field(metadata=stored_as("positive"))
    why: str


@dataclass(frozen=True, slots=True)
class PauseRequest:
    """A primary's request to pause all connection poolers before a planned shutdown, for at most
    `limit` seconds."""

    number: int
    limit: float


@dataclass(frozen=True, slots=True, kw_only=True)
class PoolerReport:
    """A report to the agents from a watcher, the process that controls one connection pooler:
    whether the pooler has paused, and whether it serves clients."""

    name: str
    drained: int = 0
    """The number of the primary's request to pause that this connection pooler has fulfilled: the
    pooler is paused, and runs no transaction. Otherwise 0."""
    obstacle: str = ""
    """What keeps the pooler from completing the requested pause."""
    process: str = ""
    """Identifies the watcher's process, so that two watchers with the same name can be told
    apart."""
    checked: int = 0
    """The number of the last request (`Record.pooler_check`) for which the watcher has checked
    whether its pooler serves clients."""
    blocked: str = ""
    """Why the pooler did not serve clients at the watcher's last check; empty if it did."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Diversion:
    """A report from HAProxy's watcher that other servers get the readers of these members, which
    lag."""

    diverted_from: tuple[str, ...]


@large_value
class Record:
    """A heartbeat: the state of one member, the sender. It goes to the other agents two to ten
    times a second and at every important change, and less often to the sender's key in the DCS."""

    incarnation: Incarnation
    """The sender's name, and the identity of its current data directory."""
    beat: int
    """The number of this heartbeat. It keeps growing, even across restarts of the agent."""
    state: PgState
    """Whether the sender's PostgreSQL is stopped, starting, a standby or a primary."""
    position: Position | None = None
    """The timeline and LSN at which the sender's WAL ends; None if unknown."""
    replay_lsn: int = 0
    """The LSN up to which the sender has replayed WAL."""
    streaming: bool = False
    """Whether the sender is a standby whose walreceiver is streaming."""
    upstream_timeline: int = 0
    """The timeline that the sender receives from its upstream. It is 0 until the sender's agent has
    configured replication for the current term."""
    register: Register | None = None
    """The newest version of the register that the sender knows. Members thus learn of a new primary
    from each other, as well as from the DCS."""
    vote: Vote | None = None
    """The sender's latest vote in an election for a new primary, if any."""
    suspicion: Suspicion | None = None
    """Why the sender believes that the primary has failed; None if it does not."""
    grant: int = 0
    """The term whose primary the sender still accepts; 0 while the sender takes part in an
    election. The primary renews its lease, its time-limited right to serve, from these grants."""
    heard: Mapping[str, int] = frozendict()
    """The number of the last heartbeat that the sender has received from each connected member, by
    name."""
    requests_failover: bool = field(default=False, metadata=stored_as("down"))
    """Whether this primary cannot serve, and asks another member to take over."""
    serving: bool = False
    """Whether the sender is the primary, and is open to clients for writes."""
    leaving: bool = False
    """Whether the sender asks to be left out of the synchronous standby set and of elections,
    because it is shutting down or a clone is about to replace its data."""
    dcs_ok: bool = True
    """Whether the sender can read and write the DCS, which a new primary must before it serves."""
    dcs_lost: bool = False
    """Whether the register in the DCS is missing, or older than this member's copy."""
    eligible: bool = True
    """Whether the sender offers to become the primary in a failover."""
    sync: bool = True
    """Whether the sender's tags allow it to be a synchronous standby."""
    priority: int = 1
    """The sender's failover priority: among candidates with equal WAL, the highest wins. It is 0
    while the sender lacks a copy of a logical slot."""
    takes_reads: bool = field(default=True, metadata=stored_as("balanced"))
    """Whether read-only clients may be routed to the sender; see routing/readers.py."""
    answered_ago: float = 0.0
    """For how many seconds the sender's PostgreSQL has not responded to its own agent."""
    host: str = ""
    """The host at which other members reach the sender's PostgreSQL."""
    port: int = 0
    """The port of the sender's PostgreSQL."""
    api_url: str = ""
    """The URL of the REST API of the sender's agent."""
    why: str = ""
    """A sentence for operators that says what the sender is doing or waiting for."""
    agent_pid: int = 0
    """The process id of the sender's agent. It helps to detect two agents that use one name."""
    agent_restarts: int = 0
    """A primary sets this to its term to announce that its agent restarts while PostgreSQL keeps
    running; else 0."""
    awaited_term: int = field(default=0, metadata=stored_as("awaits"))
    """A standby sets this to the primary's term to confirm that it waits for the announced restart
    of the primary's agent; else 0."""
    high_water_marks: Mapping[str, Position] = field(
        default=frozendict(), metadata=stored_as("proved")
    )
    """The WAL position that each member is known to have reached, by incarnation id. A member whose
    WAL later ends before that position has lost data."""
    reported_wal_ends: Mapping[str, Position] = field(
        default=frozendict(), metadata=stored_as("told")
    )
    """The last end of WAL that each asynchronous primary has reported, by incarnation id. It shows
    how much WAL a failover would lose."""
    plain_names: bool = False
    """Whether the sender's standbys may use their member names as application_name, without an
    incarnation id. That is allowed when synchronous mode is off."""
    upstream: str = ""
    """The member from which the sender is configured to stream in the current term; else empty."""
    has_cascaded_wal: bool = field(default=False, metadata=stored_as("relayed"))
    """Whether the sender may have WAL from another standby (cascading replication) that is not yet
    verified to be the cluster's own."""
    replicate_from: str = field(default="", metadata=stored_as("relay"))
    """The standby from which the sender wants to stream (tag replicatefrom); empty: the primary."""
    clone_source: bool = False
    """Whether other members should clone the sender instead of the primary (tag clonefrom)."""
    nostream: bool = False
    """Whether the sender gets its WAL only from the archive, and does not stream (tag nostream)."""
    sync_priority: int = 1
    """The sender's priority as a synchronous standby. Commits wait for the sender only while too
    few standbys with a higher priority stream."""
    logical_slots: tuple[str, ...] = ()
    """A primary lists the logical slots that must survive a failover. A standby lists the slots of
    which it has a usable copy."""
    problems: tuple[Problem, ...] = ()
    """The sender's warnings for operators, such as failing WAL archiving."""
    stalled: bool = False
    """Whether the sender's disk has hung, or its new sessions have failed, for at least STALL
    seconds."""
    sessions_fail: bool = False
    """Whether every new session on the sender's PostgreSQL fails."""
    slow: bool = False
    """Whether the sender's PostgreSQL is late in answering its agent, although the postmaster
    runs."""
    flushed_lsn: int = 0
    """On a standby, the end of a complete WAL record that is flushed but not yet replayed; else
    0."""
    promotion_steps: int = 0
    """A counter that grows while the sender's promotion, script or upgrade step makes progress, so
    that the other members keep waiting for the sender."""
    restarts: bool = False
    """Whether this primary's server is down for a planned restart or a major upgrade."""
    keeps_role: bool = False
    """Whether this primary is shutting down, and asks the standbys to wait for its next agent."""
    allows_short_lease: bool = field(default=False, metadata=stored_as("knows_short_lease"))
    """Whether the sender's settings enable the short lease, which speeds up asynchronous failovers;
    see core/fencing/short_lease.py."""
    short_lease: float = 0.0
    """An asynchronous primary's promise: its PostgreSQL is suspended this many seconds after the
    last heartbeat that a standby in `short_lease_for` has confirmed. 0: no promise."""
    short_lease_for: tuple[str, ...] = ()
    """The incarnation ids of the standbys to which this primary promises its `short_lease`."""
    suspended: bool = False
    """Whether a standby of this asynchronous primary has not answered within the short lease, so
    that its guard (the watchdog process) has to freeze PostgreSQL."""
    poolers: tuple[str, ...] = ()
    """The names of the connection poolers whose watchers report to the sender."""
    pause: PauseRequest | None = None
    """This primary's request to pause the connection poolers before a planned shutdown, if any."""
    pooler_check: int = 0
    """The sender changes this number to ask each pooler's watcher whether its pooler serves
    clients."""
    upgrade: UpgradeReport | None = None
    """Whether this standby has built its data directory for a major upgrade; None: no result
    yet."""
    lagging: tuple[str, ...] = ()
    """The standbys that, in the sender's view, lag too much to get new read-only sessions."""
    damaged_wal: bool = False
    """Whether this standby has received the WAL record at `replay_lsn`, but cannot read it."""
    slow_beats: bool = False
    """Whether other standbys may send the sender fewer routine heartbeats: one per
    SLOW_HEARTBEAT."""
    interval: float = 0.0
    """After about how many seconds the sender's next heartbeat follows at the latest; see
    core/intervals.py. 0 up to release 0.7."""
    failover_timeout: float | None = None
    """The sender's value of this setting; 0 if it is not set. Release 0.7 takes an agent that
    sends None for an unsupported one."""
    watchdog: WatchdogTolerance | None = None
    """None if the sender is not the primary, or needs no watchdog."""
    restored: int = 0
    """The id of the last restore of the cluster that the sender has caught up with, so that it uses
    no older data."""
    allows_early_votes: bool = field(default=False, metadata=stored_as("knows_early_votes"))
    """Whether the sender takes part in early votes, which are cast after a crash before the
    register shows an election. As the primary, the sender may then be replaced by such votes."""
    admits_clients: bool = field(default=False, metadata=stored_as("admits"))
    """Whether the entry point (the clients' proxy) may already send clients to this newly promoted
    primary, before the last steps of its takeover are complete."""
    site: str = ""
    """The name of the sender's site, such as a data centre; empty if it has none."""
    is_copying: bool = field(default=False, metadata=stored_as("copies"))
    """Whether the sender is copying bulk data: it takes or sends a base backup, is being rewound,
    or has a replication client that is catching up."""
    is_stopping: bool = field(default=False, metadata=stored_as("stops"))
    """Whether PostgreSQL is shutting down; `serving` or `streaming` may still be set."""
    is_exiting: bool = False
    """Whether the sender's PostgreSQL has shut down, but may still be archiving."""
    blocked_for: int = 0
    """For how many whole seconds too few standbys have confirmed this primary's commits."""
    lacks_stream: bool = False
    """Whether the sender is a standby that has just been seen without a stream. `streaming` proves
    less, because it may come from an old observation."""
    awaits_clone: bool = False
    """Whether the sender needs a clone, and its last attempt has failed."""
    collation_versions: tuple[str, ...] | None = None
    """The versions of the libraries by which the sender's server sorts text; empty if they are not
    known yet. None in a record that release 0.6 or `pgregent adopt` has stored."""
    has_restored_data: bool = False
    """Whether the sender seems to have a backup that was restored without pgregent; see
    member/health/outdated_state.py."""
    server_version: int = 0
    """The server_version_num that the sender's PostgreSQL has last run with; 0 if unknown."""
    release: str = ""
    """The sender's version of pgregent; empty up to release 0.6."""
    needs_weak_key: bool = False
    """Whether the sender has only the replication password's key in common with some member; see
    agent/key_decisions.py."""
    replay_paused: bool = False
    """Whether an operator has paused this standby's replay."""
    operation: str = ""
    """The sender's running planned work (see operation_kinds.py); else empty."""
    ended_operation: str = ""
    """The planned work that the sender has just ended; else empty."""
    restart_at: str = ""
    """The time of the sender's scheduled restart, in ISO 8601; else empty."""
    is_failover_futile: bool = False
    """Whether this standby gives a silent primary the damped timeout, because no successor could
    commit; see core/failover/futility.py."""
    is_position_old: bool = False
    """Whether this standby's server is slow to answer its agent, and so may have received WAL
    beyond `position`."""
    offers_wal: bool = False
    """Whether this primary is down, and its successor should fetch all its WAL first; see
    core/failover/subscriptions.py."""
    is_replaced: bool = False
    """Whether the sender knows that a standby cluster has replaced its cluster. As the primary, it
    then keeps its server closed; see core/cluster/closing.py."""

    @property
    def is_unsupported(self) -> bool:
        """Whether the sender is an agent of a release before 0.7, the first that sends its
        `release`. The records that `pgregent adopt` stores lack it too, and a pid."""
        return not self.release and self.agent_pid != 0

    @property
    def awaits_disk(self) -> bool:
        """Whether the sender reports that one of its disks is not in place."""
        return any(problem.kind == STORAGE_MISSING for problem in self.problems)

    @property
    def storage_fault(self) -> str:
        """Which disk the sender lacks, or has run without; empty if there is none."""
        kinds = (STORAGE_MISSING, STORAGE_INCOMPLETE)
        return next((problem.text for problem in self.problems if problem.kind in kinds), "")

    @property
    def lacks_storage(self) -> bool:
        """Whether the sender cannot start PostgreSQL, because it lacks a disk or has run without
        one."""
        is_down = self.state in (PgState.STOPPED, PgState.ABSENT) and not self.eligible
        return is_down and bool(self.storage_fault)
