"""Decides how long a watcher keeps its pooler paused, by the watcher's own clock."""

from dataclasses import dataclass

from pgregent.core.routing.routes import TimedRecord
from pgregent.core.timing import RECOVERY_LIMIT


@dataclass(slots=True, kw_only=True)
class PauseTimer:
    """Tracks the primary's latest request to pause a pooler, and when that pause must end."""

    number: int = 0
    limit_at: float = 0.0
    requested_at: float = 0.0

    def update(self, primary: TimedRecord | None, now: float, *, serves: bool) -> int:
        """Returns the number of the pause request that the pooler must obey now, or 0 if the pooler
        should run. `primary` is the primary's last heartbeat, and `serves` says whether a primary
        accepts clients."""
        if primary is not None and (request := primary.record.pause) is not None:
            if request.number != self.number:
                self.number = request.number
                self.limit_at = now + request.limit
            self.requested_at = primary.at
        elif serves:
            self.number = 0
        return self.number if now < min(self.limit_at, self.requested_at + RECOVERY_LIMIT) else 0
