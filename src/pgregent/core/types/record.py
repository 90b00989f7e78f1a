"""What agents and poolers send each other. Other releases read the fields by these names."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pgregent.core.types.large_value import large_value
from pgregent.core.types.observation import PgState, Problem
from pgregent.core.types.register import Incarnation, Position, Register


@dataclass(frozen=True, slots=True)
class UpgradeReport:
    """A standby has built the new cluster of upgrade `id`, unless there is a `failure`."""

    id: int
    failure: str = ""


@dataclass(frozen=True, slots=True)
class Vote:
    """The end of a sealed member's WAL, for the election `round`."""

    round: int
    position: Position
    newest_history: int
    eligible: bool
    reason: str = ""
    system_id: str = ""
    priority: int = 1
    """Among voters with the same end of WAL, the one with the highest priority is promoted."""


def early_round(seq: int) -> int:
    """The round of the early votes under the register `seq`; see core/failover/early_votes.py. No
    election in a register has a negative one."""
    return -seq


@dataclass(frozen=True, slots=True)
class Suspicion:
    """Why a member believes that the primary of `term` has failed. `positive`: there is more
    evidence than silence."""

    term: int
    positive: bool
    why: str


@dataclass(frozen=True, slots=True)
class PauseRequest:
    """A primary's request to pause all poolers, for at most `limit` seconds."""

    number: int
    limit: float


@dataclass(frozen=True, slots=True)
class PoolerReport:
    """What a pooler's watcher tells the agents."""

    name: str
    drained: int = 0
    """The number of the request for which the pooler is paused and runs no transaction; else 0."""
    obstacle: str = ""
    """What keeps it from that."""
    process: str = ""
    """Distinguishes watchers that have the same name."""
    checked: int = 0
    blocked: str = ""
    """The last `Record.pooler_check` that it has answered, and why clients were not served then."""


@large_value
class Record:
    """A member's heartbeat: its state, sent up to ten times a second and at every change."""

    incarnation: Incarnation
    beat: int
    state: PgState
    position: Position | None = None
    replay_lsn: int = 0
    streaming: bool = False
    upstream_timeline: int = 0
    register: Register | None = None
    vote: Vote | None = None
    suspicion: Suspicion | None = None
    grant: int = 0
    """The term whose primary it has not sealed against; 0: none."""
    heard: Mapping[str, int] = field(default_factory=dict[str, int])
    """The number of the last heartbeat received from each peer."""
    down: bool = False
    """Whether this primary cannot serve, and asks another member to take over."""
    serving: bool = False
    leaving: bool = False
    dcs_ok: bool = True
    """Whether it reaches the DCS, which a new primary needs before it can accept writes."""
    dcs_lost: bool = False
    """Whether the register in the DCS is missing, or older than this member's copy."""
    eligible: bool = True
    sync: bool = True
    priority: int = 1
    """See Vote."""
    balanced: bool = True
    """Whether read-only clients may be routed here."""
    answered_ago: float = 0.0
    host: str = ""
    port: int = 0
    api_url: str = ""
    why: str = ""
    outage: float = 0.0
    agent_pid: int = 0
    agent_restarts: int = 0
    """The term of this primary while its agent restarts and PostgreSQL keeps running; else 0."""
    awaits: int = 0
    """The term of the primary whose announced agent restart this member is waiting for; else 0."""
    proved: Mapping[str, Position] = field(default_factory=dict[str, Position])
    """The WAL position that each member has certainly reached, by incarnation id."""
    told: Mapping[str, Position] = field(default_factory=dict[str, Position])
    """The end of WAL that each asynchronous primary has reported, by incarnation id."""
    knows_leases: bool = False
    """Whether its agent obeys a sync set's lease; early 0.1.0 agents do not."""
    plain_names: bool = False
    """Whether standbys may stream from it under their plain names, since commits wait for none."""
    upstream: str = ""
    """The member that it was last configured to stream from."""
    relayed: bool = False
    """Whether it may have WAL from a cascading upstream that is not verified yet."""
    relay: str = ""
    """See Settings.replicate_from."""
    clone_source: bool = False
    """See Settings."""
    nostream: bool = False
    """See Settings."""
    sync_priority: int = 1
    """See Settings."""
    logical_slots: tuple[str, ...] | None = None
    """See Postgres; None: its agent is of a release that does not say."""
    problems: tuple[Problem, ...] = ()
    stalled: bool | None = None
    """Whether its server has a Fault, however short; None: its release does not say."""
    sessions_fail: bool = False
    """Whether that fault is that every new session fails."""
    slow: bool = False
    """Whether its server's response is late although the postmaster runs."""
    flushed_lsn: int = 0
    """See Postgres."""
    promotion_steps: int = 0
    """See Postgres."""
    restarts: bool = False
    """Whether this primary is starting its server after a planned stop."""
    knows_short_lease: bool = False
    """Whether its release has the short lease, and its settings allow it."""
    short_lease: float = 0.0
    short_lease_for: tuple[str, ...] = ()
    """The seconds of this primary's short lease, and the ids of the standbys it promises that."""
    suspended: bool = False
    """Whether this primary's short lease has expired."""
    poolers: tuple[str, ...] | None = None
    """The poolers whose watchers report to it; None: its release accepts no such reports."""
    pause: PauseRequest | None = None
    pooler_check: int = 0
    """A new number asks the watchers whether their poolers serve clients."""
    upgrade: UpgradeReport | None = None
    lagging: tuple[str, ...] = ()
    """The standbys that it has seen to lag too much for new read-only sessions."""
    damaged_wal: bool = False
    """See Postgres."""
    slow_beats: bool = False
    """Whether it does with one routine heartbeat per SLOW_HEARTBEAT from other standbys."""
    restored: int | None = None
    """See Durable; None: its release knows no restores."""
    knows_early_votes: bool = False
    """Whether it can vote early, and as the primary can be replaced by early votes."""
    admits: bool = False
    """Whether the entry point may send clients to this new primary, which does not serve yet."""
    site: str | None = None
    """See Settings; None: its release knows no sites."""
    copies: bool = False
    """Whether it takes or sends a base backup, is rewound, or has a replication client that is
    catching up."""
    stops: bool = False
    """Whether its server is shutting down, although the entry point still routes clients to it."""
    blocked_for: int = 0
    """For how many whole seconds too few standbys have confirmed this primary's commits."""
