"""Sends signed requests to agents, and follows the operations that they start."""

import json
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import click

from pgregent.api.client import Statuses
from pgregent.api.signing import HEADER, sign
from pgregent.cli.patroni_routes import call_patroni_route
from pgregent.cli.rest import send
from pgregent.cli.target import Target, poll_agents
from pgregent.core.errors import Refused, Unavailable

_POLL_S = 0.1
_BEGIN_S = 2.0
"""Seconds after which an agent has certainly begun the requested operation."""
_NO_ANSWER_S = 10.0
"""Seconds for which an agent may fail to answer while its operation is followed."""
ROLES = ("leader", "primary", "standby-leader", "replica", "standby", "any")

TIMEOUT_S = 5.0
"""Seconds to wait for an agent to accept a request that only starts an operation."""


def call_agent(
    target: Target, name: str, path: str, payload: Mapping[str, object], limit: float = TIMEOUT_S
) -> dict[str, Any]:
    """POST `payload` to `path` on the agent of member `name`, and return its answer within `limit`
    seconds. Without the cluster's secret, use Patroni's route if there is one. Raises Refused with
    the agent's reason, and Unavailable."""
    if not target.has_secret:
        answer = call_patroni_route(target, name, path, payload, limit)
        if answer is not None:
            return answer
    body = json.dumps(payload).encode()
    header = f"{HEADER}: {sign(target.key(), path, body)}\r\n"
    reply = send(target, name, "POST", path, body=body, headers=header, limit=limit)
    if reply.code == 401 and not target.has_secret:
        raise Refused(
            f"{target.origin}: this request must be signed; add the members' `pgregent.key`, or if "
            "they have none, their `postgresql.authentication.replication.password`"
        )
    return reply.expect_success(
        "check that the file belongs to this cluster and has its current password"
    ).document


def select_members(
    target: Target, statuses: Statuses, names: Sequence[str], role: str = "any"
) -> list[str]:
    """Return the members named by the arguments [CLUSTER] [MEMBER]..., or all if none is named,
    filtered by `role`. Raises Refused."""
    known = sorted(target.agents)
    if names[:1] == (target.scope,) and target.scope not in known:
        names = names[1:]
    for name in names:
        if name not in known:
            raise Refused(f"no member {name!r}; {target.scope} has {', '.join(known)}")
    chosen = [
        n for n in names or known if has_role(n, statuses.primary, role, statuses.standby_leader)
    ]
    if not chosen:
        raise Refused(f"--role {role}: none of {', '.join(names or known)} has this role")
    return chosen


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


class Steps:
    """Prints each new step with the seconds since the request."""

    def __init__(self) -> None:
        self._began, self.last = time.monotonic(), ""

    @property
    def seconds(self) -> float:
        """Seconds since the request."""
        return time.monotonic() - self._began

    def show(self, text: str) -> None:
        """Print the step, unless it repeats the previous one."""
        if text != self.last:
            click.echo(f"{self.seconds:5.1f} s  {text}")
            self.last = text


class Progress:
    """Distinguishes an operation that an agent has canceled from one that it has not begun yet."""

    def __init__(self) -> None:
        self._requested_at = time.monotonic()
        self._begun = False

    def has_ended(self, in_progress: bool) -> bool:
        """True if the operation has ended. `in_progress` is what the agent currently reports."""
        self._begun = self._begun or in_progress
        return not in_progress and (self._begun or time.monotonic() - self._requested_at > _BEGIN_S)


def find_member(status: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    """Return the entry for member `name` in an agent's status, or an empty one."""
    return next((m for m in status.get("members") or () if m["name"] == name), dict[str, Any]())


def state_message(status: Mapping[str, Any]) -> str:
    """Return the sentence in which the member explains its own state."""
    return str(find_member(status, status["name"]).get("why", ""))


def require_status(name: str, status: Mapping[str, Any] | None) -> Mapping[str, Any]:
    """Return the member's status. Raises Unavailable if its agent did not answer."""
    if status is None:
        raise Unavailable(f"agent {name}", "no answer; check that this agent is running")
    return status


def role_option(help_text: str, default: str | None = None) -> Any:
    return click.option("-r", "--role", type=click.Choice(ROLES), default=default, help=help_text)


def has_role(name: str, primary: str | None, role: str, standby_leader: str | None = None) -> bool:
    """True if the member has the role. A standby cluster has a `standby_leader` and no primary."""
    match role:
        case "any":
            return True
        case "primary":
            return name == primary
        case "leader":
            return name in (primary, standby_leader)
        case "standby-leader":
            return name == standby_leader
        case _:
            return name not in (primary, standby_leader)
