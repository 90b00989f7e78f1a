"""Injects faults into a cluster of several hosts, through each member's own agent."""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

from pgregent.api.client import Statuses
from pgregent.api.signing import DRILL
from pgregent.core.errors import Refused, Unavailable


@dataclass(frozen=True, slots=True)
class StagingCluster:
    """See rounds.Cluster."""

    statuses: Callable[[], Statuses]
    post: Callable[[str, str, Mapping[str, object]], object]
    """Sends a signed request to a member's agent. Arguments: member name, path, request body."""
    switch_over: Callable[[str], None]
    """Asks the named primary to switch over."""
    reset_damping: Callable[[], None]

    def check(self) -> None:
        """Raise Refused unless all members allow drills, or Unavailable if one does not respond."""
        answers = self.statuses()
        if answers.unreachable:
            raise Unavailable("agents", f"no answer from {', '.join(answers.unreachable)}")
        by_member = answers.by_node.items()
        if disabled := [name for name, status in by_member if not (status or {}).get("drill")]:
            raise Refused(
                f"drills are not enabled on {', '.join(disabled)}; a drill kills and freezes "
                "servers, so only on a staging cluster, set `pgregent.drill: true` in all members' "
                "files and run `pgregent reload`"
            )

    def inject(self, what: str, member: str) -> AbstractContextManager[object]:
        """See rounds.Cluster. A frozen member resumes automatically."""
        if what == "switchover":
            self.switch_over(member)
        else:
            started_at = (self.statuses().by_node[member] or {}).get("started_at")
            self.post(member, DRILL, {"fault": what, "started_at": started_at})
        return nullcontext()
