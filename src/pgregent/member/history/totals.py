"""What the metrics show of one agent's history."""

from dataclasses import dataclass

from pgregent.common.messages.events import Event
from pgregent.member.history.decisions.entries import CHANGES, Length, length_of


@dataclass(slots=True, kw_only=True)
class Totals:
    """The counts and sums begin with the agent. The latest entries may be from an earlier one."""

    downtimes: int = 0
    min_seconds: float = 0.0
    max_seconds: float = 0.0
    last_downtime: tuple[float, Length] | None = None
    """When it ended, and its length."""
    last_change_at: float | None = None

    def add(self, event: Event, *, is_new: bool) -> None:
        if event["event"] in CHANGES:
            self.last_change_at = event["ts"]
        elif (length := length_of(event)) is not None:
            self.last_downtime = event["ts"], length
            if is_new:
                self.downtimes += 1
                self.min_seconds += length.min_ms / 1000
                self.max_seconds += length.max_ms / 1000
