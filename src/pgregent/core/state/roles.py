"""What only a primary or only a standby needs. `State.role` is one of the two."""

from dataclasses import dataclass, field

from pgregent.core.events import Promoted
from pgregent.core.types.record import Suspicion
from pgregent.core.types.register import Incarnation, Position, SyncSet


@dataclass(slots=True, kw_only=True)
class SlotsRequest:
    """When, and for which members, the agent last requested the maintenance of replication
    slots."""

    at: float = float("-inf")
    members: tuple[str, ...] = ()
    downstreams: tuple[str, ...] = ()


@dataclass(slots=True, kw_only=True)
class Stream:
    """A standby that has streamed from this primary; see core/primary/serving.py."""

    member: Incarnation
    since: float = float("inf")
    """Since when the standby has streamed without an interruption; inf if it does not stream."""
    is_member: bool = False
    removals: int = 0
    removed_at: float = float("-inf")
    """When the standby was last removed from the synchronous standby set while it did not stream.
    `removals` counts these removals."""


@dataclass(slots=True, kw_only=True)
class Failback:
    """The state of the automatic switchover back to the preferred member or site; see
    core/operations/failback.py."""

    healthy_since: dict[str, float] = field(default_factory=dict[str, float])
    sampled_at: float = float("-inf")
    wal_end: int = 0
    """The primary's end of WAL at `sampled_at`. The preferred standby must have replayed this far
    before the primary role returns to it."""
    attempts: int = 0
    next_at: float = float("-inf")
    why: str = ""
    """What the automatic switchover back to the preferred member is doing or waiting for; empty if
    none is needed."""


@dataclass(slots=True, kw_only=True)
class Primary:
    """The state that only a primary needs. It exists while the register names this member as the
    primary of `term`, even during an election to replace it."""

    term: int
    incarnation: Incarnation
    requests_failover: bool = False
    """Whether this primary cannot serve, and asks another member to take over."""
    promotion: Promoted | None = None
    promoted_at: float = float("-inf")
    restarted: bool = False
    """Whether this agent has tried to start PostgreSQL as the primary during the current term."""
    has_run_subscriptions: bool = False
    """Whether a subscription's worker was seen during the current term."""
    has_crashed_as_subscriber: bool = False
    """Whether the server has crashed since then, and has not run as the primary again."""
    fenced_on: int = -1
    """The timeline on which this primary's server was found running instead of its term's timeline,
    so that the agent stopped the server; -1: none."""
    wal_check_started_at: float = float("inf")
    """When this primary's server was last started in standby mode, to check that it has lost no
    WAL."""
    wal_verified: bool = False
    """Whether this member has verified that it lost no WAL, so that it may start as a primary."""
    verified_end: Position | None = None
    """The end of WAL that this check has found, until the server is started as the primary."""
    announced_sync_set: SyncSet | None = None
    """The new synchronous standby set that was last announced in the event log, until the register
    has it. If the write to the DCS fails, it is retried without a second announcement."""
    may_cancel_election: bool = True
    """Whether this primary may cancel another election against itself. After cancelling one, it
    must first show that it works, by getting a test commit (barrier) acknowledged."""
    cancelled_round: int = -1
    slots: SlotsRequest = field(default_factory=SlotsRequest)
    streams: dict[str, Stream] = field(default_factory=dict[str, Stream])
    failback: Failback = field(default_factory=Failback)

    def note_complete_wal(self, end: Position | None) -> None:
        self.wal_verified = True
        self.verified_end = end

    def stop_requesting_failover(self) -> None:
        self.requests_failover = False

    def is_upstream_of(self, member: Incarnation) -> bool:
        """Whether `member` was streaming from this primary when the primary last served clients."""
        stream = self.streams.get(member.name)
        return stream is not None and stream.member == member and stream.since < float("inf")


@dataclass(slots=True, kw_only=True)
class Standby:
    """The state that only a standby needs, kept until this member becomes the primary. The leader
    of a standby cluster also has this role."""

    suspicion: Suspicion | None = None
    suspected_at: float = float("-inf")
    withholds_failover: bool = False
    """Whether this standby has announced that only the pause prevents a failover."""
    primary_stopped_at: float = float("inf")
    """When a primary was shut down that this standby is too old to replace; see
    core/failover/newer_primary.py."""
    detached_in_term: int | None = None
    """The term in which this standby was restarted because it was stuck while the primary was gone.
    It runs without an upstream until that primary is back, or a new term begins."""
    cascade_seen_at: float = float("-inf")
    """When the cascading upstream was last known to be streaming itself."""
    cascade_avoided_until: float = float("-inf")
    """Until when this standby streams from the primary, because the standby that it should stream
    from (tag replicatefrom) sent no WAL."""
    leader_ran_at: float = float("-inf")
    """When the PostgreSQL of a standby cluster's leader was last known to run."""
    slots: SlotsRequest = field(default_factory=SlotsRequest)

    def stop_requesting_failover(self) -> None:
        self.suspicion = None
