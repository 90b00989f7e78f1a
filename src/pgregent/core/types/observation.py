"""What an agent observes of its own server."""

from dataclasses import dataclass
from enum import Enum

from pgregent.core.types.large_value import large_value
from pgregent.core.types.register import Position


class PgState(Enum):
    """What PostgreSQL is doing here."""

    UNKNOWN = "unknown"
    ABSENT = "absent"
    STOPPED = "stopped"
    STARTING = "starting"
    STANDBY = "standby"
    PRIMARY = "primary"


@dataclass(frozen=True, slots=True)
class Walsender:
    """A row of pg_stat_replication."""

    application_name: str
    streaming: bool
    flush_lsn: int
    user: str = ""
    client_addr: str = ""
    replay_lsn: int = 0


@dataclass(frozen=True, slots=True)
class Problem:
    """Something that endangers backups, consumers or a failover while the cluster serves. `kind`
    is one of problem_kinds.py, or a newer release's; `text` names cause and remedy."""

    kind: str
    text: str


@dataclass(frozen=True, slots=True)
class Fault:
    """Why a running server cannot commit or accept sessions, and for how many seconds that was so
    at the time of the observation."""

    text: str
    seconds: float
    of_disk: bool
    """Whether its disk completes no writes; a restart does not help then."""
    restart_helps: bool = True
    """False if the cause of failing sessions would probably outlast a restart."""


@dataclass(frozen=True, slots=True)
class Stuck:
    """Why the agent cannot act on a standby whose replay is idle; see core/stuck_standby.py."""

    text: str
    received: Position
    """The end of the last complete record in its files, even behind damage."""
    streams: bool


NEEDS_CLONE = -1


@dataclass(frozen=True, slots=True)
class Divergence:
    """Why a standby cluster's member could not follow its upstream at the last comparison."""

    lsn: int
    """Where its WAL leaves the upstream's. NEEDS_CLONE: the upstream has removed the WAL that comes
    next, or both have written the same timeline."""
    comparisons: int
    """How many comparisons in succession have found this."""
    archive_failed_for: float = float("inf")
    """Seconds for which restore_command has not delivered the removed WAL; inf if it cannot."""


@large_value
class Postgres:
    """The latest observation of the local server."""

    state: PgState = PgState.UNKNOWN
    position: Position | None = None
    """The end of WAL. During a start it is known only for a standby without an upstream that has
    read all its WAL and does not accept connections."""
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
    standby_names: str = ""
    """synchronous_standby_names as a session sees it."""
    disk_timeline: int = 0
    """While stopped, the newest timeline with a real history file or in the control file."""
    clean: bool = False
    was_primary: bool = False
    """While stopped, whether it last ran as a primary (and is not a clone of one)."""
    checkpoint_lsn: int = 0
    """While stopped, the LSN of a primary's shutdown checkpoint, its last WAL record; else 0."""
    answered_at: float = 0.0
    """When it last answered; while starting, when it last made progress."""
    login_error: str = ""
    """Why the server rejects new connections of its agent; empty if it does not. Such a server is
    alive, and the other fields are from the last successful observation."""
    postmaster_runs: bool = False
    """Whether the postmaster is neither frozen nor known to leave new connections unanswered."""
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
    """On a primary, also a stopped one, the logical slots that have to follow it. On a standby,
    those of which it has a usable copy."""
    problems: tuple[Problem, ...] = ()
    fault: Fault | None = None
    stuck: Stuck | None = None
    flushed_lsn: int = 0
    """On a standby, the end of a complete record that it has flushed and not replayed; else 0."""
    promotion_steps: int = 0
    """Grows while a slow promotion, or a standby's part in an upgrade, reads or writes."""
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
    """While stopped, why pg_controldata fails. The other fields are unknown then."""
