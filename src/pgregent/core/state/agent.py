"""The parts of the state that last as long as the agent, whatever its role."""

from collections import deque
from dataclasses import dataclass, field

from pgregent.core.backoff import Retry
from pgregent.core.effects import RunScript
from pgregent.core.reasons import Reason
from pgregent.core.types.observation import Problem
from pgregent.core.types.record import PoolerReport, Record, Vote
from pgregent.core.types.register import Incarnation, Position
from pgregent.core.types.replacement import Replacement
from pgregent.core.types.settings import Settings


@dataclass(slots=True, kw_only=True)
class AgentRun:
    """The state of the agent's own process, as opposed to PostgreSQL's."""

    awake_since: float = float("-inf")
    """When the agent last resumed after being frozen. It could hear nobody while frozen, so silence
    before this time is no evidence of a failure."""
    frozen_for: float = 0.0
    """For how many seconds the agent was frozen before `awake_since`."""
    restart_since: float = float("inf")
    """When the agent began to announce its own restart to the other members; inf if it has not."""
    exiting: bool = False
    needs_weak_key: bool = False
    """The agent sets this for the heartbeat's field of this name. No decision depends on it."""
    settled: bool = False
    """Whether the last decision found this member in a steady state (`pace.is_settled`), in which
    the agent takes decisions less often."""
    decided_at: float = float("-inf")
    decided_with: Settings | None = None
    """The settings that were in force at the core's last decision, at `decided_at`."""
    has_news: bool = False
    """Whether an event has arrived that needs a decision, and that decision was postponed."""
    plain_why: Reason | None = None
    """The status text (`State.why`) of the last decision, before error messages were appended."""
    problems_seen: dict[Problem, float] = field(default_factory=dict[Problem, float])
    """The problems that were announced, and when each was last observed."""
    site_problems: tuple[Problem, ...] = ()
    """The problems concerning sites (data centres) that were found at the last observation."""


@dataclass(slots=True, kw_only=True)
class Heartbeats:
    """Tracks when this agent sent its heartbeats (status messages) to the other members and to the
    DCS; see core/heartbeats/heartbeat.py."""

    beat: int = 0
    sent_at: dict[int, float] = field(default_factory=dict[int, float])
    published: Record | None = None
    published_at: float = float("-inf")
    broadcast_at: float = float("-inf")
    """When a heartbeat was last sent to all other members, and not only to some."""
    put_at: float = float("-inf")
    put_vote: Vote | None = None
    """The vote that this member included when it last wrote its key in the DCS, at `put_at`."""
    mark_delegated: bool = False
    """Whether this member, at the last write of its DCS key, relied on the primary's key to record
    how much WAL this member has."""
    operation: str = ""
    """The last planned work, which ran from `operation_since` to `operation_at`."""
    operation_since: float = float("-inf")
    operation_at: float = float("-inf")
    restart_at: str = ""
    """The time of the scheduled restart, in ISO 8601, which the REST API sets; else empty."""


@dataclass(slots=True, kw_only=True)
class Network:
    """What this agent remembers of network faults, to tell when it was cut off itself
    (core/fitness/isolation.py) and to delay repeated failovers (core/failover/damping.py)."""

    contact_at: float = float("-inf")
    """When a peer or the DCS last responded."""
    isolated: tuple[float, float] = (float("-inf"), float("-inf"))
    """The start and end of the last long interval in which neither a member nor the DCS
    responded."""
    damped_until: float = float("-inf")
    undamped_term: int = 0


@dataclass(slots=True, kw_only=True)
class WalMarks:
    """The highest WAL positions known of the members, by the id of each member's data directory
    (incarnation). They reveal lost WAL."""

    high_water: dict[str, Position] = field(default_factory=dict[str, Position])
    """The WAL position that each member has certainly reached. A member whose WAL later ends before
    that position has lost data; see core/wal/high_water.py."""
    reported_ends: dict[str, Position] = field(default_factory=dict[str, Position])
    """The end of WAL that each asynchronous primary has reported."""


@dataclass(slots=True)
class Poolers:
    """What the watchers of the connection poolers have reported to this agent; see
    core/routing/poolers.py."""

    reports: dict[str, tuple[PoolerReport, float]] = field(
        default_factory=dict[str, tuple[PoolerReport, float]]
    )
    """Each pooler's last report, and when it came."""
    replaced_at: dict[str, float] = field(default_factory=dict[str, float])
    """For each pooler name, when the watcher process that reports under that name last changed. A
    recent change may mean that two watchers use one name."""
    check: int = 0
    """The number of the latest request to the watchers to check that their poolers serve clients.
    It is only passed on in heartbeats; no decision depends on it."""


@dataclass(slots=True, kw_only=True)
class ReplayLag:
    """Measurements of the standbys' replay lag, which keep new read-only sessions away from
    standbys that are too far behind; see core/routing/read_only_lag.py."""

    measured_at: float = float("-inf")
    informed_at: float = 0.0
    """When this member last heard the primary or the DCS, or received WAL."""
    own_end: int = 0
    """This member's end of WAL at the last measurement."""
    wal_ends: deque[tuple[float, int]] = field(default_factory=deque[tuple[float, int]])
    """When the primary was first seen to have reached each LSN, the oldest first."""
    exceeded_at: dict[str, float] = field(default_factory=dict[str, float])
    """The standbys that get no new read-only sessions because they lag, each with the last time at
    which its lag was too high to admit sessions again."""
    own_seconds: float = 0.0
    """This member's lag at the last measurement; 0 unless it is a standby that takes reads."""


@dataclass(slots=True, kw_only=True)
class Readers:
    """What decides whether read-only sessions may use this standby; see core/fitness/collations.py
    and core/routing/idle_readers.py."""

    collation_versions: dict[str, tuple[str, ...]] = field(
        default_factory=dict[str, tuple[str, ...]]
    )
    """The last versions that each other member has reported, by name."""
    unsuitable_since: float = float("inf")
    """Since when this standby's sessions would be better off on another server."""
    diverted_at: float = float("-inf")
    """When an entry point last said that another server gets this standby's readers."""
    begun_before: float | None = None
    """The sessions that had begun by this Unix time are being ended; None if none are."""
    ended_at: float = float("-inf")


@dataclass(slots=True, kw_only=True)
class Script:
    """One run of a user's pre_promote or before_stop script, started in `term`."""

    effect: RunScript
    term: int
    since: float
    wanted_at: float = float("-inf")
    ended: bool = False


@dataclass(slots=True)
class Scripts:
    """The state of the user's pre_promote and before_stop scripts; see core/fitness/scripts.py."""

    current: Script | None = None
    count: int = 0
    pre_promote_retry: Retry | None = None
    """The back-off after a failure of the pre_promote script. It is kept outside `Retries`, because
    the failure causes an election, and an election resets the back-offs there."""


@dataclass(slots=True)
class Retries:
    """The back-offs before failed work, such as a start or a clone, is retried; see
    core/retries.py."""

    failed: dict[str, Retry] = field(default_factory=dict[str, Retry])
    """The back-off for each kind of work that has failed, such as a start or a clone."""
    election: tuple[int, int, Incarnation] | None = None
    """The term, election round and primary to which the back-offs apply. A change resets them."""


@dataclass(slots=True, kw_only=True)
class SecondSite:
    """What this member knows of a standby cluster that follows its cluster, or has done so. The
    agent sets all fields but `is_closed`; see standby_cluster/replacement."""

    notice: Replacement | None = None
    """The last notice that it has replaced this cluster, or that withdraws that."""
    is_being_asked: bool = False
    """Whether this new agent still waits for its answer."""
    was_seen_as_standby: bool = False
    """Whether it has told this agent, since its start, that it does not replace this cluster."""
    is_closed: bool = False
    """Whether this primary keeps its server from accepting writes; see core/cluster/closing.py."""
