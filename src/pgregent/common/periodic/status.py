"""What an agent tells `pgregent doctor --work` about one kind of its background work."""

from dataclasses import dataclass

IDLE = "idle"
RUNNING = "running"
WAITING = "waiting"
"""The last turn has failed for a cause that another finding reports, such as a lost DCS."""
FAILING = "failing"
HANGING = "hanging"


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkStatus:
    """`ended_ago` and `took` are seconds, and None until a turn has ended. `error` is that turn's,
    and empty after a success."""

    name: str
    state: str
    ended_ago: float | None = None
    took: float | None = None
    error: str = ""
