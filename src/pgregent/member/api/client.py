"""Fetches the status of all agents in parallel.

A fetch takes at most TIMEOUT_S times the timeout factor, once the hosts' names have been resolved.
"""

import asyncio
import json
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import cast

from pgregent import __version__
from pgregent.common.messages.status import MemberStatus, ProblemStatus, Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.problem_kinds import REPLACED
from pgregent.member.api.exchange import Endpoint
lazy from pgregent.core import codec
lazy from pgregent.core.types.register import Register

TIMEOUT_S = 1.0
FORECAST_PATH = "/pgregent/forecast"
RENEW = "renew"
"""The query of a reader who would like newer findings next time."""
FORECAST_S = 6.0
"""More seconds than an agent waits for the DCS's servers."""
OLDEST_RELEASE = (0, 7)
"""The oldest release whose statuses and answers this one understands."""


@dataclass(frozen=True, slots=True)
class Statuses:
    """Each member's status; None if its agent did not respond in time."""

    by_node: Mapping[str, Status | None]
    unsupported: Mapping[str, str] = frozendict()
    """Why each of these agents is too old to work with. Its status in `by_node` is None."""

    @property
    def best(self) -> Status | None:
        """The status with the newest register, which is the most reliable one."""
        return self.by_node[self.best_name] if self.best_name else None

    @property
    def best_name(self) -> str | None:
        """The name of the member that reported the best status."""
        answers = {name: status for name, status in self.by_node.items() if status is not None}
        return max(answers, key=lambda name: _recency(answers[name]), default=None)

    @property
    def judged(self) -> Status:
        """The best status; empty if no agent answers."""
        return self.best or cast(Status, {})

    @property
    def condition(self) -> str | None:
        """The `Condition` of the verdict; None if no agent answers."""
        return self.best["verdict"]["condition"] if self.best else None

    @property
    def primary(self) -> str | None:
        """The primary's name, according to the best status."""
        return self.best.get("primary") if self.best else None

    @property
    def standby_leader(self) -> str | None:
        """The leader's name, if this is a standby cluster."""
        return self.best.get("standby_leader") if self.best else None

    @property
    def problems(self) -> dict[str, list[ProblemStatus]]:
        """Each member's problems, with `kind` and `text`. A member's own answer wins: the agent
        with the newest register may not reach it. That the cluster was replaced is said once."""
        found = {name: m["problems"] for name, m in _members(self.best).items()}
        for name, status in self.by_node.items():
            if own := _members(status).get(name):
                found[name] = own["problems"]
        replaced = [name for name in found if any(p["kind"] == REPLACED for p in found[name])]
        for name in sorted(replaced, key=lambda name: name != self.primary)[1:]:
            found[name] = [problem for problem in found[name] if problem["kind"] != REPLACED]
        return found

    def decode_register(self) -> Register | None:
        """Return the register of the best status. Raises Refused if its format is unknown."""
        if not (fields := (self.best or {}).get("register")):
            return None
        stored = json.dumps({"v": codec.VERSION, **fields}).encode()
        return codec.decode(Register, stored, f"the register of {self.best_name}")

    @property
    def unreachable(self) -> list[str]:
        """The members whose agents did not respond."""
        return [n for n, one in self.by_node.items() if one is None and n not in self.unsupported]


def _members(status: Status | None) -> dict[str, MemberStatus]:
    return {member["name"]: member for member in (status or {}).get("members") or ()}


def _recency(status: Status) -> tuple[int, int, int, bool, bool]:
    register = status.get("register") or {}
    numbers = (register.get("seq"), register.get("round"), register.get("term"))
    version, round_, term = (n if isinstance(n, int) else 0 for n in numbers)
    return version, round_, term, status["serving"], status["verdict"]["condition"] == "no_primary"


def _version(status: Status) -> str:
    return str(status.get("version", "0.1.0"))  # Only that release names none.


def release_of(status: Status) -> tuple[int, ...]:
    """Return the major, minor and patch number of the agent that has sent this status."""
    return tuple(int(number) for number in re.findall(r"\d+", _version(status))[:3])


def why_unsupported(status: Status) -> str:
    """Return why the agent that has sent this status is too old to work with; empty if it isn't."""
    version = _version(status)
    if release_of(status) >= OLDEST_RELEASE:
        return ""
    oldest = "{}.{}".format(*OLDEST_RELEASE)
    return (
        f"the agent of {status['name']} is of release {version}, but pgregent {__version__} needs "
        f"{oldest} or later: first upgrade it to {oldest}, or stop it"
    )


async def fetch_statuses(
    agents: Mapping[str, tuple[str, int]], tls: ssl.SSLContext | None = None, *, renew: bool = False
) -> Statuses:
    """Fetch the status of all agents, given by name and address. With `renew`, they then repeat
    their checks if those are old."""
    path = f"/pgregent/status?{RENEW}" if renew else "/pgregent/status"
    answers = await asyncio.gather(*(_fetch_status(n, agents[n], path, tls) for n in agents))
    by_node = dict(zip(agents, answers, strict=True))
    unsupported = {n: why for n, one in by_node.items() if one and (why := why_unsupported(one))}
    return Statuses(by_node | dict.fromkeys(unsupported), unsupported)


async def with_checked_dcs(
    statuses: Statuses,
    agents: Mapping[str, tuple[str, int]],
    tls: ssl.SSLContext | None,
    seconds: float = FORECAST_S,
) -> Statuses:
    """Have the agent with the best status check the DCS's servers, so that its forecasts count
    those that are down. Without its answer within `seconds`, `statuses` stays as it is."""
    name = statuses.best_name
    best = statuses.best
    if name is None or best is None or not best["hosts"] or not best["dcs"]["ok"]:
        return statuses
    status = await get_json(name, agents[name], FORECAST_PATH, tls, seconds)
    if status.get("name") != name:
        return statuses
    return replace(statuses, by_node={**statuses.by_node, name: cast(Status, status)})


async def _fetch_status(
    name: str, address: tuple[str, int], path: str, tls: ssl.SSLContext | None
) -> Status | None:
    status = await get_json(name, address, path, tls, TIMEOUT_S)
    return cast(Status, status) if status.get("name") == name else None


async def get_json(
    name: str,
    address: tuple[str, int],
    path: str,
    tls: ssl.SSLContext | None,
    seconds: float = TIMEOUT_S,
) -> Mapping[str, object]:
    """Return an agent's JSON response to GET `path`; empty on any failure."""
    try:
        reply = await Endpoint(name, address, tls).send("GET", path, seconds)
        return reply.expect_success().document
    except Refused, Unavailable:
        return {}
