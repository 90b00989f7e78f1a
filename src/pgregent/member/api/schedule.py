"""Scheduled restarts and switchovers, with Patroni's validation of their times."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Protocol, cast

from pgregent.common.messages.patroni import ScheduledRestartDocument, ScheduledSwitchoverDocument
from pgregent.member.api.responses import Rejected

MAX_OVERDUE_S = 15.0
"""Seconds that a scheduled operation may be overdue and still start. Patroni uses 1.5 times
loop_wait, which is the same by default."""


@dataclass(frozen=True, slots=True)
class ScheduledRestart:
    """A restart of this member's PostgreSQL at `at`. `body` is the request with its conditions.
    `server_started_at` is the start time of the server that was running when it was scheduled."""

    at: datetime
    body: Mapping[str, Any]
    server_started_at: float

    @property
    def document(self) -> ScheduledRestartDocument:
        """Return the restart as Patroni's JSON."""
        return {**cast(ScheduledRestartDocument, self.body), "schedule": self.at.isoformat()}


@dataclass(frozen=True, slots=True, kw_only=True)
class ScheduledSwitchover:
    """A switchover at `at`. The others are empty if they were not given."""

    at: datetime
    leader: str
    candidate: str
    site: str = ""
    empties_unlogged: bool = False

    @property
    def document(self) -> ScheduledSwitchoverDocument:
        """Return the switchover as Patroni's JSON."""
        document: ScheduledSwitchoverDocument = {"at": self.at.isoformat()}
        if self.leader:
            document["from"] = self.leader
        if self.candidate:
            document["to"] = self.candidate
        if self.site:
            document["site"] = self.site
        return document


class SwitchoverSchedule(Protocol):
    """Stores the scheduled switchover. See agent.patroni_keys.failover_key.FailoverKey."""

    async def schedule(self, switchover: ScheduledSwitchover) -> None:
        """Store this switchover, replacing any other. Raises Unavailable."""
        ...

    async def cancel(self) -> bool:
        """Cancel the scheduled switchover; False if there is none. Raises Refused, Unavailable."""
        ...


def parse_scheduled_time(value: object, action: str) -> datetime:
    """Parse the time for a scheduled `action`. Raises Rejected."""
    at = parse_time(value)
    if at is None:
        why = "Unable to parse scheduled timestamp. It should be in an unambiguous format"
        raise Rejected(422, f"{why}, e.g. ISO 8601", "invalid_time")
    if at.tzinfo is None:
        why = f"Timezone information is mandatory for the scheduled {action}"
        raise Rejected(400, why, "no_time_zone")
    if at < datetime.now(UTC):
        raise Rejected(422, f"Cannot schedule {action} in the past", "time_in_past")
    return at


def parse_time(value: object) -> datetime | None:
    """Parse an ISO 8601 time; None for anything else."""
    try:
        return datetime.fromisoformat(value) if isinstance(value, str) else None
    except ValueError:
        return None


def seconds_since(at: datetime) -> float:
    """Return the seconds since `at`; negative if `at` is in the future."""
    return (datetime.now(UTC) - at).total_seconds()
