"""What an agent observes of its own server."""

from dataclasses import dataclass
from enum import Enum

from pgregent.core.types.large_value import large_value
from pgregent.core.types.register import Position


class PgState(Enum):
    """The state of a member's PostgreSQL. ABSENT means that it has no data, and UNKNOWN that it
    does not respond or has not been observed yet."""

    UNKNOWN = "unknown"
    ABSENT = "absent"
    STOPPED = "stopped"
    STARTING = "starting"
    STANDBY = "standby"
    PRIMARY = "primary"


@dataclass(frozen=True, slots=True, kw_only=True)
class Walsender:
    """A row of pg_stat_replication."""

    application_name: str
    streaming: bool
    flush_lsn: int
    user: str = ""
    client_addr: str = ""
    replay_lsn: int = 0
    pid: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """A condition that endangers backups, logical consumers or a future failover, although the
    cluster still works. `kind` is a value from problem_kinds.py, or from a newer release. `text`
    names the cause and the remedy."""

    kind: str
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """Why a running server cannot commit or accept sessions, and for how many seconds that was so
    at the time of the observation."""

    text: str
    seconds: float
    of_disk: bool
    """Whether the fault is that the server's disk completes no writes. A restart does not help
    then."""
    restart_helps: bool = True
    """False if the cause of failing sessions would probably outlast a restart."""


@dataclass(frozen=True, slots=True)
class Stuck:
    """A standby that has stopped replaying WAL, and does not react to its agent's requests. `text`
    gives the reason; see core/replication/stuck_standby.py."""

    text: str
    received: Position
    """The end of the last complete record in the standby's WAL files, even past a damaged
    record."""
    streams: bool


class StorageCondition(Enum):
    """What is wrong with a member's storage; see core/storage."""

    MISSING = "missing"
    """A disk is not in place. The member continues once it is back."""
    INCOMPLETE = "incomplete"
    """The server has run without a disk, so its data must be replaced before it runs again."""
    DOUBTFUL = "doubtful"
    """The data may lack changes, but the operator has accepted that, or the member is the primary.
    The server may run and vote, and is cloned once it is the standby of a serving primary."""


@dataclass(frozen=True, slots=True)
class Storage:
    """A fault of the data directory, pg_wal or a tablespace. `text` names the directory."""

    condition: StorageCondition
    text: str
    has_wal: bool
    """Whether the WAL is complete nevertheless, so that other members may fetch it."""

    @property
    def allows_start(self) -> bool:
        return self.condition is StorageCondition.DOUBTFUL


@dataclass(frozen=True, slots=True, kw_only=True)
class Mismatch:
    """A collation that orders an index or partitions, and for which the catalog records another
    version than this server's `version`. `text` names the collation and both versions."""

    version: str
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Collations:
    """How a server sorts text; see core/fitness/collations.py."""

    versions: tuple[str, ...] = ()
    """Those of its libraries, each after its provider, as in "libc 2.36"; empty if unknown."""
    mismatches: tuple[Mismatch, ...] | None = None
    """None if the databases have not been checked."""


_UNKNOWN_COLLATIONS = Collations()

NEEDS_CLONE = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class Divergence:
    """Why a member of a standby cluster cannot replicate from the upstream cluster, as found by the
    last comparison of their WAL histories."""

    lsn: int
    """The LSN at which this member's WAL diverges from the upstream cluster's. It is NEEDS_CLONE if
    the upstream has removed the WAL that comes next, or both have written the same timeline."""
    comparisons: int
    """How many consecutive comparisons with the upstream cluster have found this divergence."""
    archive_failed_for: float = float("inf")
    """For how many seconds restore_command has failed to fetch the WAL that the upstream has
    removed; inf if restore_command cannot fetch that WAL at all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchdogLimits:
    """The watchdog device's timeout cannot follow the lease beyond `longest` seconds."""

    longest: int
    kills: bool = False
    """Whether the guard, of release 0.6 or earlier, kills the server instead of suspending it."""


@large_value
class Postgres:
    """The latest observation of the local server."""

    state: PgState = PgState.UNKNOWN
    position: Position | None = None
    """The end of the server's WAL; None if unknown. While the server does not accept connections
    yet, the end is known only if it is a standby that has no upstream and has read all its WAL."""
    replay_lsn: int = 0
    streaming: bool = False
    upstream_timeline: int = 0
    replay_paused: bool = False
    needs_higher_parameters: bool = False
    """Whether PostgreSQL has paused replay because this standby's settings are lower than its
    primary's. A restart raises them."""
    walsenders: tuple[Walsender, ...] = ()
    commit_waits: bool = False
    """Whether a commit has been waiting for a standby since the observation before."""
    runs_subscriptions: bool = False
    """Whether this is a primary on which a subscription's worker runs, or may run: one of an
    extension is known only by its replication origin."""
    standby_names: str = ""
    """synchronous_standby_names as a session sees it."""
    disk_timeline: int = 0
    """For a stopped server, the newest timeline that has a real history file or is in
    pg_control."""
    clean: bool = False
    was_primary: bool = False
    """Whether the stopped server last ran as a primary. False for a fresh base backup of a
    primary."""
    checkpoint_lsn: int = 0
    """For a cleanly stopped primary, the LSN of its shutdown checkpoint, its last WAL record; else
    0."""
    is_exiting: bool = False
    """Whether the postmaster of this stopped server has yet to exit. It may be archiving."""
    answered_at: float = 0.0
    """When the server last answered its agent. For a starting server, when it last made
    progress."""
    queried_at: float = 0.0
    """When the query began whose result this is; 0 if there was none. While queries are late or
    wait for a lock, the agent repeats its last observation with a newer `answered_at`."""
    login_error: str = ""
    """Why the server rejects new connections of its agent; empty if it does not. Such a server is
    alive, and the other fields are from the last successful observation."""
    postmaster_runs: bool = False
    """Whether the postmaster is neither frozen nor known to leave new connections unanswered."""
    wrote_wal_at: float = 0.0
    """When the agent last saw the WAL files change while the state was unknown; 0: never."""
    wal_received_at: float = 0.0
    """When WAL last arrived at this standby by streaming; 0: never."""
    system_id: str = ""
    newest_history: int = 0
    started_at: float = 0.0
    """When the postmaster was started, in seconds since 1970."""
    replayed_at: float = 0.0
    """When the last commit that this standby has replayed was made, in seconds since 1970; 0 if it
    has replayed none since its start."""
    has_restore_command: bool = False
    """Whether this is a standby with a restore_command."""
    lacks_slots: bool = False
    """Whether this standby lacks a copy of a logical slot that the primary is known to have."""
    logical_slots: tuple[str, ...] = ()
    """Names of logical slots. A primary, even if stopped, lists the slots that must survive a
    failover. A standby lists the slots of which it has a usable copy."""
    problems: tuple[Problem, ...] = ()
    fault: Fault | None = None
    storage: Storage | None = None
    """None if no part of the storage is known to be missing or incomplete."""
    stuck: Stuck | None = None
    flushed_lsn: int = 0
    """On a standby, the end of a complete record that it has flushed and not replayed; else 0."""
    promotion_steps: int = 0
    """A counter that shows progress. It grows while a slow promotion, or a standby's step of a
    major upgrade, is still reading or writing data."""
    divergence: Divergence | None = None
    damaged_wal: bool = False
    """Whether this standby has received the record at `replay_lsn`, but cannot read it."""
    starts_as_standby: bool = False
    """Whether the server is starting, and is in standby mode."""
    replay_delayed: bool = False
    """Whether this standby, which does not stream, waits for recovery_min_apply_delay."""
    upstream_error: str = ""
    """Why this standby, which does not stream, cannot log in to its upstream for replication."""
    control_error: str = ""
    """Why pg_controldata fails for the stopped server. If this is set, the other fields are
    unknown."""
    watchdog_limits: WatchdogLimits | None = None
    version: int = 0
    """The server_version_num of the server's last run under this agent; 0 if unknown."""
    installed_version: int = 0
    """The version of the programs that the next start would run; 0 if unknown."""
    collations: Collations = _UNKNOWN_COLLATIONS
    """For a stopped server, those of its last run under this agent."""
