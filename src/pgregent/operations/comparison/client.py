"""Compares members for a command, and warns before a switchover."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from pgregent.common.client.statuses import Statuses
from pgregent.core.errors import Refused
from pgregent.operations.client.output import listed, warn
from pgregent.operations.client.target import Target
from pgregent.operations.comparison.decisions.with_upstream import UpstreamComparison
from pgregent.operations.comparison.decisions.wording import Comparison
from pgregent.operations.comparison.messages import ReadOriginals, ShowSetup

_LOOK_UP_S = 3.0
UPSTREAM_S = 20.0
"""Seconds to wait for an agent that reads its standby cluster's upstream."""


@dataclass(frozen=True, slots=True)
class Compared:
    """The members that were compared with the leader, and why each of the others was not."""

    comparisons: list[Comparison]
    failures: dict[str, str]


def successors(statuses: Statuses, site: str = "") -> list[str]:
    """Return the standbys whose agents answer, and whose tags allow a promotion."""
    sites = {one.name: one.site for one in statuses.members}
    return [
        name
        for name, status in sorted(statuses.by_node.items())
        if status and name != statuses.leader and site in ("", sites.get(name))
        if status.may_take_over
    ]


def pending_restart(statuses: Statuses, *members: str) -> set[str]:
    """Return the parameters for which one of these members needs a restart."""
    known = filter(None, map(statuses.by_node.get, members))
    return {str(name).lower() for one in known for name in one.pending_restart or ()}


def compare_members(
    target: Target, statuses: Statuses, leader: str, members: Iterable[str]
) -> Compared:
    """Ask these members and the leader for their setups, all at once."""
    names = list(members)
    answering = filter(statuses.by_node.get, [leader, *names])
    results = target.ask_all(answering, ShowSetup(), _LOOK_UP_S)
    setups = results.answers

    def why_missing(name: str) -> str:
        return str(results.failures.get(name) or f"the agent of {name} does not answer")

    if (theirs := setups.get(leader)) is None:
        return Compared([], dict.fromkeys(names, why_missing(leader)))
    hosts = {one.host for one in statuses.members}
    comparisons = [
        Comparison(primary=leader, theirs=theirs, member=name, own=setups[name], hosts=hosts)
        for name in names
        if name in setups
    ]
    return Compared(comparisons, {name: why_missing(name) for name in names if name not in setups})


def compare_with_upstream(
    target: Target, statuses: Statuses, leader: str, members: Iterable[str]
) -> Compared:
    """Compare a standby cluster's leader and these members with the upstream. Raises Refused and
    Unavailable if the leader cannot read the upstream."""
    if not statuses.judged.standby_leader:
        raise Refused(f"cluster {target.scope} is no standby cluster, so it has no upstream")
    theirs = target.ask(leader, ReadOriginals(of_upstream=True), UPSTREAM_S).setup
    within = compare_members(target, statuses, leader, [leader, *members])
    comparisons: list[Comparison] = [
        UpstreamComparison(theirs=theirs, member=one.member, own=one.own, hosts=one.hosts)
        for one in within.comparisons
    ]
    return Compared(comparisons, within.failures)


def warn_of_differences(
    target: Target, statuses: Statuses, candidate: str = "", site: str = ""
) -> None:
    for warning in difference_warnings(target, statuses, candidate, site):
        warn(warning)


def difference_warnings(
    target: Target, statuses: Statuses, candidate: str = "", site: str = ""
) -> Iterator[str]:
    """Yield what would change for clients with each possible successor, or that this is not known.
    Never fails: a primary that is unwell is a reason to switch over."""
    if (leader := statuses.leader) is None:
        return
    members = [candidate] if candidate else successors(statuses, site)
    compared = compare_members(target, statuses, leader, filter(statuses.by_node.get, members))
    for one in compared.comparisons:
        pending = pending_restart(statuses, leader, one.member)
        lines = [one.advise(found, pending) for found in one.differences() if not found.is_tuning]
        if lines:
            title = f"Warning: if {one.member} takes over, its clients get other settings:"
            yield listed(title, lines)
    for name, why in compared.failures.items():
        yield f"Warning: could not compare the settings of {name} with those of {leader}: {why}"
