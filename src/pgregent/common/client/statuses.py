"""Fetches the status of all agents in parallel.

A fetch takes at most TIMEOUT_S times the timeout factor, once the hosts' names have been resolved.
"""

import ssl
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from pgregent.common.client.client import TIMEOUT_S, Client
from pgregent.common.messages.status import MemberStatus, ProblemStatus, Status, read_status
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.problem_kinds import REPLACED
from pgregent.core.types.register import Register

STATUS_PATH = "/pgregent/status"
FORECAST_PATH = "/pgregent/forecast"
RENEW = "renew"
"""The query of a reader who would like newer findings next time."""
FORECAST_S = 6.0
"""More seconds than an agent waits for the DCS's servers."""


@dataclass(frozen=True, slots=True)
class Statuses:
    """Each member's status; None if its agent did not respond in time."""

    by_node: Mapping[str, Status | None]
    unsupported: Mapping[str, str] = frozendict()
    """Why this release cannot work with each of these agents. Its status in `by_node` is None."""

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
        """The best status. Raises Unavailable if no agent answers."""
        if (best := self.best) is None:
            raise Unavailable("agents", "none answers; check that they are running")
        return best

    @property
    def members(self) -> Sequence[MemberStatus]:
        """The members according to the best status; empty if no agent answers."""
        return self.best.members if self.best else ()

    def member(self, name: str | None) -> MemberStatus | None:
        """Return a member's entry in the best status, if it has one."""
        return self.best.member(name) if self.best else None

    @property
    def leader(self) -> str | None:
        """The name of the primary, or of a standby cluster's leader."""
        return self.best.leader if self.best else None

    @property
    def condition(self) -> str | None:
        """The `Condition` of the verdict; None if no agent answers."""
        return self.best.verdict.condition if self.best else None

    @property
    def primary(self) -> str | None:
        """The primary's name, according to the best status."""
        return self.best.primary if self.best else None

    @property
    def standby_leader(self) -> str | None:
        """The leader's name, if this is a standby cluster."""
        return self.best.standby_leader if self.best else None

    @property
    def problems(self) -> dict[str, Sequence[ProblemStatus]]:
        """Each member's problems, with `kind` and `text`. A member's own answer wins: the agent
        with the newest register may not reach it. That the cluster was replaced is said once."""
        found = {member.name: member.problems for member in self.members}
        for name, status in self.by_node.items():
            if status and (own := status.member(name)):
                found[name] = own.problems
        replaced = [name for name in found if any(p.kind == REPLACED for p in found[name])]
        for name in sorted(replaced, key=lambda name: name != self.primary)[1:]:
            found[name] = [problem for problem in found[name] if problem.kind != REPLACED]
        return found

    @property
    def register(self) -> Register | None:
        """The newest register; None if no agent that answers has one."""
        return self.best.register if self.best else None

    @property
    def unreachable(self) -> list[str]:
        """The members whose agents did not respond."""
        return [n for n, one in self.by_node.items() if one is None and n not in self.unsupported]


def _recency(status: Status) -> tuple[tuple[int, int, int], bool, bool]:
    register = status.register
    version = (register.seq, register.round, register.term) if register else (0, 0, 0)
    return version, status.serving, status.verdict.condition == "no_primary"


async def fetch_statuses(
    agents: Mapping[str, tuple[str, int]], tls: ssl.SSLContext | None = None, *, renew: bool = False
) -> Statuses:
    """Fetch the status of all agents, given by name and address. With `renew`, they then repeat
    their checks if those are old."""
    path = f"{STATUS_PATH}?{RENEW}" if renew else STATUS_PATH
    documents = await Client(tls=tls).get_all(agents, path, TIMEOUT_S)
    by_node: dict[str, Status | None] = dict.fromkeys(agents)
    unsupported: dict[str, str] = {}
    for name, document in documents.answers.items():
        if document.get("name") == name:
            try:
                by_node[name] = read_status(document)
            except Refused as refused:
                unsupported[name] = str(refused)
    return Statuses(by_node, unsupported)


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
    if name is None or best is None or not best.hosts or not best.dcs.ok:
        return statuses
    with suppress(Refused, Unavailable):
        document = await Client(tls=tls).get(name, agents[name], FORECAST_PATH, seconds)
        if (status := read_status(document)).name == name:
            return replace(statuses, by_node={**statuses.by_node, name: status})
    return statuses
