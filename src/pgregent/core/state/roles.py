"""What only a primary or only a standby needs. `State.role` is one of the two."""

from dataclasses import dataclass, field

from pgregent.core.events import Promoted
from pgregent.core.types.record import Suspicion
from pgregent.core.types.register import Incarnation, SyncSet


@dataclass(slots=True)
class SlotsRequest:
    """The newest request about replication slots; see core/slots.py."""

    at: float = float("-inf")
    members: tuple[str, ...] = ()
    downstreams: tuple[str, ...] = ()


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

    def stop_requesting_failover(self) -> None:
        self.down = False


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
