"""What a member knows of another one. It is kept until that member is removed."""

from dataclasses import dataclass

from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Position


@dataclass(frozen=True, slots=True)
class Promise:
    """A primary's promise of a short lease of `seconds`. It holds for an election that replaces
    register `seq`, and that this member sees by `until`."""

    seq: int
    seconds: float
    until: float


@dataclass(slots=True)
class Peer:
    """What is known of another member."""

    record: Record | None = None
    voted_at: float = float("-inf")
    """When its newest vote was first heard."""
    heard_at: float = float("-inf")
    returned_at: float = float("-inf")
    """When a heartbeat last ended a silence of `suspect_after` or more."""
    closed: bool = False
    """Whether the peer's kernel closed the channel, and the peer has not been heard since."""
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
    """The term in which the peer's agent announced its restart; 0 if it did not, or if the next
    agent has been heard over the channel."""
    awaited_at: float = float("-inf")
    """When this member sent the newest announcement of its own agent's restart that the peer has
    answered."""
    duplicate: str = ""
    """The address of a second agent that uses the peer's name; else empty."""
    duplicate_reported: str = ""
    """The duplicate that was reported last."""
    beat_seen: int = -1
    beat_changed_at: float = float("-inf")
    """When its heartbeat in the DCS was last seen to change."""
    wrote_at: float = float("-inf")
    """When the DCS last had a newer record than the known one. The first may be of any age."""
    stalled_at: float = float("-inf")
    """When it last reported a fault of its server."""
    sessions_fail: bool = False
    """Whether new sessions failed on its server when that last ran."""
    advanced_at: float = float("-inf")
    """When its end of WAL was last heard to advance."""
    primary_wal_end: Position | None = None
    """The end of WAL that it reported in its last term as the primary."""

    def update(self, record: Record, now: float) -> None:
        """Store `record` as the peer's newest one."""
        before = self.record.vote if self.record is not None else None
        if record.vote is not None and (before is None or before.round != record.vote.round):
            self.voted_at = now
        known = self.record.position if self.record is not None else None
        if known is not None and record.position is not None and record.position > known:
            self.advanced_at = now
        if record.state in (PgState.STANDBY, PgState.PRIMARY):
            self.sessions_fail = record.sessions_fail
        self.record = record
        if record.stalled:
            self.stalled_at = now
        term = record.register.term if record.register is not None else 0
        end, wrote = record.position, self.primary_wal_end
        if record.state is PgState.PRIMARY and end is not None and end.timeline == term:
            self.primary_wal_end = end
        elif wrote and record.vote and record.vote.position.timeline == wrote.timeline:
            self.primary_wal_end = max(wrote, record.vote.position)

    @property
    def seen_at(self) -> float:
        """When it was last heard, over the channel or through the DCS."""
        return max(self.heard_at, self.beat_changed_at)

    @property
    def is_down(self) -> bool:
        """Whether there is positive evidence of a failure: its kernel closed the channel, and a
        later connection to its PostgreSQL failed."""
        return self.closed and self.probed_bad_at >= max(self.closed_at, self.probed_ok_at)
