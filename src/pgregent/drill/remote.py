"""Faults on a cluster of several hosts: each agent hits its own member, if its file allows that."""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

from pgregent.api.client import Statuses
from pgregent.api.signing import DRILL
from pgregent.core.errors import Refused, Unavailable


@dataclass(frozen=True, slots=True)
class StagingCluster:
    """See rounds.Cluster."""

    look: Callable[[], Statuses]
    ask: Callable[[str, str, Mapping[str, object]], object]
    """Sends a signed request to the agent of a member: its name, a path, and the request."""
    hand_over: Callable[[str], None]
    """Asks the primary of this name for a switchover."""

    def check(self) -> None:
        """Raise Refused unless all members' files allow a drill, and Unavailable if that is not
        known."""
        answers = self.look()
        if answers.silent:
            raise Unavailable("agents", f"no answer from {', '.join(answers.silent)}")
        told = answers.by_node.items()
        if unwilling := [name for name, status in told if not (status or {}).get("drill")]:
            raise Refused(
                f"a drill kills and freezes servers, which the files of {', '.join(unwilling)} do "
                "not allow: on a staging cluster, set `pgregent.drill: true` in all members' "
                "files, and run `pgregent reload`"
            )

    def strike(self, what: str, member: str) -> AbstractContextManager[object]:
        """See rounds.Cluster. A frozen member is thawed by itself."""
        if what == "switchover":
            self.hand_over(member)
        else:
            started_at = (self.look().by_node[member] or {}).get("started_at")
            self.ask(member, DRILL, {"fault": what, "started_at": started_at})
        return nullcontext()
