"""Follows an operation that the agents carry out, by polling their statuses."""

import time
from collections.abc import Callable, Mapping
from typing import Any

from pgregent.client.members import state_message
from pgregent.client.output import Steps
from pgregent.client.target import Target, poll_agents
from pgregent.core.errors import Unavailable

_POLL_S = 0.1
_BEGIN_S = 2.0
"""Seconds after which an agent has certainly begun the requested operation."""
_NO_ANSWER_S = 10.0
"""Seconds for which an agent may fail to answer while its operation is followed."""


def follow_operation(
    target: Target, name: str, is_over: Callable[[Mapping[str, Any]], bool], timeout: float
) -> float:
    """Poll the member's status until `is_over` is true, print each new state, and return the
    seconds taken. Raises Unavailable after `timeout` seconds, or if the agent stops answering."""
    steps, answered_at = Steps(), time.monotonic()
    while steps.seconds < timeout:
        status = poll_agents(target).by_node.get(name)
        if status is not None:
            answered_at = time.monotonic()
            if is_over(status):
                return steps.seconds
            steps.show(str(status["register"] and state_message(status)))
        elif time.monotonic() - answered_at > _NO_ANSWER_S:
            raise Unavailable(f"agent {name}", f"stopped answering; last state: {steps.last}")
        time.sleep(_POLL_S)
    raise Unavailable(f"member {name}", f"not finished after {timeout:g} s: {steps.last}")


class Progress:
    """Distinguishes an operation that an agent has canceled from one that it has not begun yet."""

    def __init__(self) -> None:
        self._requested_at = time.monotonic()
        self._begun = False

    def has_ended(self, in_progress: bool) -> bool:
        """True if the operation has ended. `in_progress` is what the agent currently reports."""
        self._begun = self._begun or in_progress
        return not in_progress and (self._begun or time.monotonic() - self._requested_at > _BEGIN_S)
