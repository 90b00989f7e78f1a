"""What only a primary or only a standby needs. `State.role` is one of the two."""

from dataclasses import dataclass, field

from pgregent.core.effects import FindLosses
from pgregent.core.events import LossesFound, Promoted
from pgregent.core.types.record import Suspicion
from pgregent.core.types.register import Incarnation, SyncSet


@dataclass(slots=True)
class SlotsRequest:
    """The newest request about replication slots; see core/slots.py."""

    at: float = float("-inf")
    members: tuple[str, ...] = ()
    downstreams: tuple[str, ...] = ()


@dataclass(slots=True)
class Stream:
    """A standby that has streamed from this primary; see core/primary/streams.py."""

    member: Incarnation
    since: float = float("inf")
    """Since when it has streamed without an interruption."""
    is_member: bool = False
    removals: int = 0
    removed_at: float = float("-inf")
    """How often, and when last, it had to leave the sync set."""


@dataclass(slots=True)
class Failback:
    """See core/operations/failback.py."""

    healthy_since: dict[str, float] = field(default_factory=dict[str, float])
    sampled_at: float = float("-inf")
    wal_end: int = 0
    """The primary's end of WAL at that time."""
    search: FindLosses | None = None
    found: LossesFound | None = None
    attempts: int = 0
    next_at: float = float("-inf")
    why: str = ""
    """What it does, or waits for; empty if the primary is where it belongs."""


@dataclass(slots=True)
class Primary:
    """Lasts while the register names this incarnation as the primary of `term`, also during an
    election against it."""

    term: int
    incarnation: Incarnation
    down: bool = False
    """Whether it asks another member to take over."""
    promotion: Promoted | None = None
    restarted: bool = False
    """Whether its server was started again within the term."""
    fenced_on: int = -1
    """The other timeline on which its server was found running, and was stopped."""
    wal_check_started_at: float = float("inf")
    """When its server was last started as a standby, to check its WAL."""
    wal_verified: bool = False
    """Whether it has verified that it lost no WAL. Then it may start as a primary."""
    announced_sync_set: SyncSet | None = None
    """The sync set whose change was announced last, until the register has it. If the DCS fails to
    store the change, it is retried without another announcement."""
    reclaim_armed: bool = True
    """Whether a barrier was acknowledged since it last cancelled an election."""
    reclaim_round: int = -1
    slots: SlotsRequest = field(default_factory=SlotsRequest)
    streams: dict[str, Stream] = field(default_factory=dict[str, Stream])
    failback: Failback = field(default_factory=Failback)

    def stop_requesting_failover(self) -> None:
        self.down = False

    def is_upstream_of(self, member: Incarnation) -> bool:
        """Whether the member streamed from this primary when that last served."""
        stream = self.streams.get(member.name)
        return stream is not None and stream.member == member and stream.since < float("inf")


@dataclass(slots=True)
class Standby:
    """Lasts until this member becomes the primary. The leader of a standby cluster is one, too."""

    suspicion: Suspicion | None = None
    suspected_at: float = float("-inf")
    cascade_seen_at: float = float("-inf")
    """When the cascading upstream was last known to be streaming itself."""
    cascade_avoided_until: float = float("-inf")
    """Until when it streams from the primary: its cascading upstream sent no WAL."""
    leader_ran_at: float = float("-inf")
    """When the PostgreSQL of a standby cluster's leader was last known to run."""
    slots: SlotsRequest = field(default_factory=SlotsRequest)

    def stop_requesting_failover(self) -> None:
        self.suspicion = None
