"""What a member knows of another one. It is kept until that member is removed."""

from dataclasses import dataclass

from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Position


@dataclass(frozen=True, slots=True, kw_only=True)
class Promise:
    """An asynchronous primary's promise to this standby (the short lease): its PostgreSQL is frozen
    `seconds` after the last heartbeat that the standby has confirmed, so a failover need not wait
    longer. The promise holds only for an election that directly follows register version `seq`, and
    that the standby sees by `until`."""

    seq: int
    seconds: float
    until: float


@dataclass(slots=True, kw_only=True)
class Peer:
    """What is known of another member."""

    record: Record | None = None
    voted_at: float = float("-inf")
    """When this agent first received the peer's vote for the peer's latest election round."""
    heard_at: float = float("-inf")
    beat_delay: float = 0.0
    """How many seconds later than usual the next heartbeat may come, according to the one that
    arrived at `heard_at`; see core/intervals.py."""
    returned_at: float = float("-inf")
    """When a heartbeat of the peer last ended a silence of `suspect_after` or more, during which
    the peer's host had not closed the connection."""
    closed: bool = False
    """Whether the peer's host has closed the connection between the agents, as after a crash, and
    no heartbeat has arrived directly since."""
    closed_at: float = float("-inf")
    probed_ok_at: float = float("-inf")
    probed_bad_at: float = float("-inf")
    not_primary_since: float = float("inf")
    """Since when the peer has neither been a running primary nor made progress with its replay."""
    probing: bool = False
    probe_asked_at: float = float("-inf")
    granted_at: float = float("-inf")
    granted_term: int = 0
    promise: Promise | None = None
    agent_restarts: int = 0
    """The term in which the peer's agent announced its restart; 0 if it announced none, or if the
    restarted agent has been heard directly."""
    awaited_at: float = float("-inf")
    """When this member sent the newest announcement of its own agent's restart that the peer has
    answered."""
    duplicate: str = ""
    """The address of a second agent that uses the peer's name; else empty."""
    duplicate_reported: str = ""
    """The address of the last agent reported for using the peer's name, so that it is reported
    once."""
    beat_seen: int = -1
    beat_changed_at: float = float("-inf")
    """When the peer's heartbeat in the DCS was last seen to change."""
    wrote_at: float = float("-inf")
    """When the DCS last showed a newer heartbeat of the peer than this agent knew. The very first
    heartbeat that the agent reads does not count, since it may be old."""
    stalled_at: float = float("-inf")
    """When the peer last reported that its disk hangs or that its new sessions fail."""
    sessions_fail: bool = False
    """Whether new sessions failed on the peer's PostgreSQL when that server was last seen
    running."""
    advanced_at: float = float("-inf")
    """When a heartbeat last showed that the peer's WAL had grown."""
    primary_wal_end: Position | None = None
    """The end of WAL that the peer reported in its last term as the primary."""
    primary_slots: tuple[str, ...] = ()
    """The logical slots that the peer last reported as the primary."""
    offered_term: int | None = None
    """The term whose WAL the peer has offered after a crash; None once it serves again."""
    waiting_since: float = float("inf")
    """Since when the peer has been waiting for a clone or a disk, and so cannot use WAL."""

    def update(self, record: Record, now: float) -> None:
        """Store `record` as this peer's newest heartbeat, and note what it shows: a new vote, more
        WAL, or a fault."""
        before = self.record.vote if self.record is not None else None
        if record.vote is not None and (before is None or before.round != record.vote.round):
            self.voted_at = now
        known = self.record.position if self.record is not None else None
        if known is not None and record.position is not None and record.position > known:
            self.advanced_at = now
        if record.state in (PgState.STANDBY, PgState.PRIMARY):
            self.sessions_fail = record.sessions_fail
        self.record = record
        waits = record.awaits_clone or record.lacks_storage
        self.waiting_since = min(self.waiting_since, now) if waits else float("inf")
        if record.stalled:
            self.stalled_at = now
        term = record.register.term if record.register is not None else 0
        end = record.position
        wrote = self.primary_wal_end
        if record.state is PgState.PRIMARY and end is not None and end.timeline == term:
            self.primary_wal_end = end
            self.primary_slots = record.logical_slots
        elif wrote and record.vote and record.vote.position.timeline == wrote.timeline:
            self.primary_wal_end = max(wrote, record.vote.position)
        if record.serving:
            self.offered_term = None  # A restarted primary serves once a standby has all its WAL.
        elif record.offers_wal:
            self.offered_term = term

    @property
    def seen_at(self) -> float:
        """When the peer's last heartbeat arrived, directly or through the DCS."""
        return max(self.heard_at, self.beat_changed_at)

    @property
    def unheard_since(self) -> float:
        """The time from which the lack of direct heartbeats counts as silence. With a long
        interval, that is later than the last one's arrival, and so may lie in the future."""
        return self.heard_at + self.beat_delay

    @property
    def unseen_since(self) -> float:
        """Like `unheard_since`, but heartbeats in the DCS count too."""
        return max(self.unheard_since, self.beat_changed_at)

    @property
    def is_down(self) -> bool:
        """Whether there is more evidence of the peer's failure than silence: its host closed the
        connection between the agents, and a later connection to its PostgreSQL failed."""
        return self.closed and self.probed_bad_at >= max(self.closed_at, self.probed_ok_at)
