"""Asks a standby cluster whether it could take its upstream's place, for a command."""

from dataclasses import dataclass

from pgregent.core.errors import Refused
from pgregent.member.health.findings import Finding, finding
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.comparison.client import pending_restart, successors
from pgregent.operations.standby_cluster.decisions.readiness import (
    NOT_CHECKED,
    TAKEOVER,
    Lag,
    Successor,
    find_shortfalls,
)
from pgregent.operations.standby_cluster.readiness_request import (
    UPSTREAM_S,
    ShowReadiness,
)

_ANSWER_S = UPSTREAM_S + 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Readiness:
    shortfalls: tuple[Finding, ...]
    lag: Lag
    program: str = ""
    """What runs the upstream; see `UpstreamFacts`."""

    @property
    def obstacles(self) -> list[Finding]:
        """What clients would miss after a promotion, and what could not be checked."""
        return TAKEOVER.blocking(self.shortfalls)


def check_readiness(target: Target) -> Readiness:
    """Compare the leader, and each member that may take over, with the upstream. Changes nothing.
    Raises Refused if this is no standby cluster with a leader, and Unavailable."""
    statuses = poll_agents_or_fail(target)
    if not (leader := statuses.judged.standby_leader):
        why = statuses.judged.why
        raise Refused(f"cluster {target.scope} is no standby cluster with a leader: {why}")
    silent = [name for name, status in statuses.by_node.items() if status is None]
    names = sorted({leader, *successors(statuses), *silent})
    results = target.ask_all(names, ShowReadiness(), _ANSWER_S)
    failed = [_not_checked(name, str(error)) for name, error in results.failures.items()]
    known = results.answers
    if leader not in known or (upstream := known[leader].upstream) is None:
        moved = [_not_checked(leader, "it is no longer the leader")] if leader in known else []
        return Readiness(shortfalls=(*failed, *moved), lag=Lag())
    nostream = {n for n, one in statuses.by_node.items() if one and one.tags.get("nostream")}
    members = {
        name: Successor(
            setup=one.setup,
            logical_slots=one.logical_slots,
            needs_slots=name == leader or name not in nostream,
            pending_restart=pending_restart(statuses, name),
        )
        for name, one in known.items()
    }
    hosts = {one.host for one in statuses.judged.members}
    shortfalls = (*failed, *find_shortfalls(upstream, members, hosts))
    return Readiness(shortfalls=shortfalls, lag=upstream.lag, program=upstream.program)


def _not_checked(member: str, why: str) -> Finding:
    return finding(
        NOT_CHECKED,
        member,
        f"could not compare it with the upstream: {why}",
        remedy="run the command again once `pgregent list` shows this member as streaming",
    )
