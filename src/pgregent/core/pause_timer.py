"""Decides how long a watcher keeps its pooler paused, by the watcher's own clock."""

from dataclasses import dataclass

from pgregent.core.routes import TimedRecord
from pgregent.core.timing import RECOVERY_LIMIT


@dataclass(slots=True)
class PauseTimer:
    """The last request, until a primary serves without one."""

    number: int = 0
    limit_at: float = 0.0
    requested_at: float = 0.0

    def update(self, primary: TimedRecord | None, now: float, *, serves: bool) -> int:
        """The number of the request to be paused for; 0: resume. `primary` is the last record of
        the member that the newest register names."""
        if primary is not None and (request := primary.record.pause) is not None:
            if request.number != self.number:
                self.number, self.limit_at = request.number, now + request.limit
            self.requested_at = primary.at
        elif serves:
            self.number = 0
        return self.number if now < min(self.limit_at, self.requested_at + RECOVERY_LIMIT) else 0
