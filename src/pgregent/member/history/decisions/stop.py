"""When and why a primary stopped accepting writes. All times are on the clock of `State.now`."""

from dataclasses import dataclass
from enum import StrEnum


class Cause(StrEnum):
    """The values of an event's field `cause`."""

    SWITCHOVER = "switchover"
    RESTART = "restart"
    UPGRADE = "upgrade"
    SHUTDOWN = "shutdown"
    EXIT = "exit"
    HANG = "hang"
    DISK = "disk"
    SILENCE = "silence"
    COMMITS_BLOCKED = "commits_blocked"
    READ_ONLY = "read_only"
    SUSPENDED = "suspended"
    STALL = "stall"
    DOWN = "down"
    OTHER = "other"


PLANNED = frozenset({Cause.SWITCHOVER, Cause.RESTART, Cause.UPGRADE, Cause.SHUTDOWN})

DESCRIPTIONS: dict[str, str] = {
    Cause.SWITCHOVER: "the primary stopped for a switchover",
    Cause.RESTART: "the primary was restarted on request",
    Cause.UPGRADE: "the primary stopped for a major upgrade",
    Cause.SHUTDOWN: "the primary was shut down",
    Cause.EXIT: "PostgreSQL exited on the primary",
    Cause.HANG: "PostgreSQL did not respond on the primary",
    Cause.DISK: "the primary's disk did not complete writes",
    Cause.SILENCE: "the primary did not respond",
    Cause.COMMITS_BLOCKED: "commits waited, because too few synchronous standbys confirmed them",
    Cause.READ_ONLY: "default_transaction_read_only was on in the primary's configuration",
    Cause.SUSPENDED: "the primary's lease expired, so its guard suspended PostgreSQL",
    Cause.STALL: "the primary's agent was frozen, and cannot tell whether PostgreSQL was too",
    Cause.DOWN: "the agent was not running when writes stopped",
    Cause.OTHER: "the primary did not accept writes",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Stop:
    """Writes still worked at `earliest`, and no longer at `latest`. Either may be infinite."""

    earliest: float
    latest: float
    cause: Cause
