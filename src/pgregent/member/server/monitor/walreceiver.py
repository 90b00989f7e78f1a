"""Whether a standby streams, when WAL last arrived, and where the received WAL ends."""

from pathlib import Path

from pgregent.core.types.register import Position
from pgregent.postgres.queries.status import PgStatus
from pgregent.postgres.wal.records import is_record_end, last_complete_record_end, recent_record_end
from pgregent.postgres.wal.timelines import wal_timeline_at


class Walreceiver:
    """Compares each status of a standby with the one before."""

    def __init__(self) -> None:
        self._last: tuple[int, int] | None = None
        """Its process and received LSN, if the last status showed it as streaming."""
        self.wal_received_at = 0.0

    def forget_status(self) -> None:
        """Forget the last status, because the server has changed."""
        self._last = None

    def record_receipt(self, status: PgStatus, asked_at: float) -> None:
        """Record when WAL last arrived. A message alone may be a keepalive."""
        receiver = status.walreceiver
        before = self._last
        if receiver is not None and before is not None and status.receive_lsn > before[1]:
            self.wal_received_at = asked_at - receiver.silent_for

    def is_streaming(self, status: PgStatus) -> bool:
        """Whether the standby really streams. A walreceiver that the upstream rejects also shows as
        streaming for a moment, and several in a row must not look like one stream."""
        receiver = status.walreceiver
        before = self._last
        if receiver is None or receiver.status != "streaming":
            self._last = None
            return False
        self._last = receiver.pid, status.receive_lsn
        return before is None or before[0] == receiver.pid or before[1] != status.receive_lsn


def received_wal_end(data_dir: Path, status: PgStatus, max_records: int) -> Position:
    """Return the end of the last complete record: see `Observer.wal_end`. Blocks."""
    replayed = status.replay_lsn
    lsn = max(status.receive_lsn, replayed)
    timeline = wal_timeline_at(data_dir, lsn) or status.timeline
    if not 0 < replayed < lsn or is_record_end(lsn):
        return Position(timeline, lsn)
    # An election waits for this scan, so it skips the backlog of replay.
    start = max(replayed, recent_record_end(data_dir, timeline, lsn))
    complete = last_complete_record_end(data_dir, timeline, start, lsn, max_records)
    return Position(wal_timeline_at(data_dir, complete) or status.timeline, complete)
