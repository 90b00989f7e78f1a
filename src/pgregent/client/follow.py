"""Follows an operation that the agents carry out, by polling their statuses."""

import math
import time
from collections.abc import Iterator

from pgregent.adapters.attempts import attempts
from pgregent.api.client import Status, Statuses
from pgregent.client.members import state_message
from pgregent.client.output import Steps
from pgregent.client.target import Target, poll_agents
from pgregent.core.errors import Unavailable

_POLL_S = 0.1
_BEGIN_S = 2.0
"""Seconds after which an agent has certainly begun the requested operation."""
_NO_ANSWER_S = 10.0


def polls(target: Target, timeout: float = math.inf, every: float = _POLL_S) -> Iterator[Statuses]:
    """Yield the statuses of all agents again and again, for `timeout` seconds."""
    return (poll_agents(target) for _ in attempts(timeout, every=every))


class Operation(Steps):
    """What the agent of member `name` has just been asked to do, and has `timeout` seconds for."""

    def __init__(self, target: Target, name: str, timeout: float = math.inf) -> None:
        super().__init__()
        self._target, self.name, self._timeout = target, name, timeout
        self._begun = False

    def __iter__(self) -> Iterator[Status]:
        """Like `answers`, and print each new state that the caller does not stop at."""
        for status in self.answers():
            yield status
            self.show(str(status["register"] and state_message(status)))

    def answers(self, patience: float = _NO_ANSWER_S, every: float = _POLL_S) -> Iterator[Status]:
        """Yield the member's status until the caller stops. Raises Unavailable at the timeout, or
        if the agent does not answer for `patience` seconds."""
        name, answered_at = self.name, time.monotonic()
        for statuses in polls(self._target, self._timeout, every):
            if (status := statuses.by_node.get(name)) is not None:
                answered_at = time.monotonic()
                yield status
            elif time.monotonic() - answered_at > patience:
                last = f"; last state: {self.last}" if self.last else ""
                why = f"stopped answering: start it, and see `pgregent why`{last}"
                raise Unavailable(f"agent {name}", why)
        raise Unavailable(f"member {name}", f"not finished after {self._timeout:g} s: {self.last}")

    def has_ended(self, under_way: bool) -> bool:
        """Tell an operation that has ended from one that the agent has not begun yet. `under_way`
        is what the agent reports now."""
        self._begun = self._begun or under_way
        return not under_way and (self._begun or self.seconds > _BEGIN_S)
