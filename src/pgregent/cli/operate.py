"""Asks agents for work, signed with the key of the cluster, and follows the work until its end."""

import asyncio
import json
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, cast

import click

from pgregent.api.client import Statuses, request
from pgregent.api.signing import HEADER, sign
from pgregent.cli.target import Target, ask
from pgregent.core.errors import Refused, Unavailable

_POLL_S = 0.1
_BEGIN_S = 2.0
"""Seconds after which an agent has surely begun the requested action."""
_LEFT_S = 10.0
"""Seconds that an agent may be silent while its work is followed."""
ROLES = ("leader", "primary", "standby-leader", "replica", "standby", "any")

TIMEOUT_S = 5.0
"""Seconds to wait for the answer of an agent that only begins the work."""


def ask_agent(
    target: Target,
    name: str,
    path: str,
    asked: Mapping[str, object],
    limit: float = TIMEOUT_S,
) -> dict[str, Any]:
    """Send the request `asked` to `path` of the agent of member `name`; returns its answer, within
    `limit` seconds. Raises Refused with the agent's reason, and Unavailable."""
    if name not in target.agents:
        raise Unavailable(f"agent {name}", "neither the DCS nor another agent knows its address")
    body = json.dumps(asked).encode()
    header = f"{HEADER}: {sign(target.key(), path, body)}\r\n"
    host, port = target.agents[name]

    async def post() -> tuple[int, bytes]:
        async with asyncio.timeout(limit):
            return await request(
                host, port, "POST", path, body=body, headers=header, tls=target.tls
            )

    try:
        code, answer = asyncio.run(post())
    except (OSError, TimeoutError, ValueError, asyncio.IncompleteReadError) as error:
        raise Unavailable(f"agent {name}", f"no answer from {host}:{port}: {error!r}") from None
    found = _object(answer)
    if code in (200, 202):
        return found
    reason = found.get("error") or f"HTTP status {code}: {answer[:200].decode(errors='replace')}"
    if code == 503:
        raise Unavailable(f"agent {name}", reason)
    if code == 401:
        reason += ": is this the file of another cluster, or another password?"
    raise Refused(f"{name}: {reason}")


def _object(answer: bytes) -> dict[str, Any]:
    try:
        found: Any = json.loads(answer)
    except ValueError:
        found = None
    return cast(dict[str, Any], found) if isinstance(found, dict) else {}


def chosen_members(
    target: Target, statuses: Statuses, names: Sequence[str], role: str = "any"
) -> list[str]:
    """The members that the arguments [CLUSTER] [MEMBER]... name, or all if they name none, as far
    as they have the role. Raises Refused."""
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
        raise Refused(f"--role {role}: none of {', '.join(names or known)}")
    return chosen


def follow(
    target: Target, name: str, is_over: Callable[[Mapping[str, Any]], bool], timeout: float
) -> float:
    """Wait until `is_over` is true for the member's status; returns the seconds that this took.
    Prints each new state that the member reports. Raises Unavailable after `timeout` seconds, or if
    the member's agent stays silent."""
    steps, heard_at = Steps(), time.monotonic()
    while steps.seconds < timeout:
        status = ask(target).by_node.get(name)
        if status is not None:
            heard_at = time.monotonic()
            if is_over(status):
                return steps.seconds
            steps.say(str(status["register"] and own_why(status)))
        elif time.monotonic() - heard_at > _LEFT_S:
            raise Unavailable(
                f"agent {name}", f"stopped answering; last state: {steps.last}"
            )
        time.sleep(_POLL_S)
    raise Unavailable(f"member {name}", f"not over after {timeout:g} s: {steps.last}")


class Steps:
    """Prints each new step with the seconds since the request."""

    def __init__(self) -> None:
        self._began, self.last = time.monotonic(), ""

    @property
    def seconds(self) -> float:
        """Seconds since the request."""
        return time.monotonic() - self._began

    def say(self, text: str) -> None:
        """Print the step, unless it repeats the previous one."""
        if text != self.last:
            click.echo(f"{self.seconds:5.1f} s  {text}")
            self.last = text


class Progress:
    """Tells an action that an agent gave up from one that it has not begun yet."""

    def __init__(self) -> None:
        self._asked_at = time.monotonic()
        self._begun = False

    def has_ended(self, under_way: bool) -> bool:
        """Whether the action is over. `under_way`: whether the agent says that it is going on."""
        self._begun = self._begun or under_way
        return not under_way and (self._begun or time.monotonic() - self._asked_at > _BEGIN_S)


def find_member(status: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    """Return the entry for member `name` in an agent's status, or an empty one."""
    return next((m for m in status.get("members") or () if m["name"] == name), dict[str, Any]())


def own_why(status: Mapping[str, Any]) -> str:
    """The sentence in which the member explains its own state."""
    return str(find_member(status, status["name"]).get("why", ""))


def require_status(name: str, status: Mapping[str, Any] | None) -> Mapping[str, Any]:
    """Return the member's status. Raises Unavailable if its agent did not answer."""
    if status is None:
        raise Unavailable(f"agent {name}", "it does not answer")
    return status


def role_option(help_text: str, default: str | None = None) -> Any:
    """The option -r."""
    return click.option("-r", "--role", type=click.Choice(ROLES), default=default, help=help_text)


def has_role(name: str, primary: str | None, role: str, standby_leader: str | None = None) -> bool:
    """Whether the member has the role. `standby_leader` is the leader of a standby cluster, which
    has no primary."""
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
