"""Decides which cluster a gate follows, if its agents belong to several.

A promoted standby cluster and a restored cluster have the data of their predecessor, on a later
timeline. So has a staging copy, or a rehearsal of a promotion. Only the circumstances tell them
apart: a successor appears when its predecessor is demoted or has no primary.
"""

from collections.abc import Collection
from dataclasses import dataclass

from pgregent.core.routing.route_reports import RouteReport, is_of_cluster
from pgregent.core.routing.routes import member_ids
from pgregent.core.timing import CLUSTER_LOST_AFTER
from pgregent.core.types.register import Register


@dataclass(frozen=True, slots=True, kw_only=True)
class Followed:
    """The cluster that a gate follows."""

    report: RouteReport
    without_primary: float
    """For how many seconds no agent has said that its primary accepts writes."""
    is_heard: bool
    """True if one of its agents is connected."""
    strangers: Collection[str]
    """The member IDs of other clusters that accepted writes while this cluster's primary did, or
    that the gate has left. They may be followed again once they have been a standby cluster."""


def members_of(report: RouteReport) -> set[str]:
    """The IDs of the members of the report's cluster."""
    return member_ids(report.register).union(report.identities)


def choose_cluster(reports: Collection[RouteReport], asked: int) -> RouteReport | None:
    """A report of the cluster to which more than half of the `asked` agents belong, if any. A
    standby cluster does not count beside its upstream, and a cluster that another one continues is
    never chosen."""
    writable = [one for one in reports if not one.register.is_standby_cluster]
    upstreams = {one.register.system_id for one in writable}
    counted = [r for r in reports if r in writable or r.register.system_id not in upstreams]
    chosen = _majority(counted, asked - len(reports) + len(counted))
    if chosen is None:
        return None
    own = [one.register for one in counted if is_of_cluster(one, chosen)]
    newest = max(own, key=lambda register: register.seq)
    others = (one.register for one in counted if not is_of_cluster(one, chosen))
    return None if any(continues(other, newest) for other in others) else chosen


def continues(later: Register, earlier: Register) -> bool:
    """Whether `later` accepts writes on the data of `earlier`, another cluster."""
    if later.is_standby_cluster or later.system_id != earlier.system_id:
        return False
    return later.term > earlier.newest_term


def successor(followed: Followed, given: Collection[RouteReport | None]) -> RouteReport | None:
    """A report of the cluster to follow instead; None if there is none. `given` has the report of
    each agent that the operator has named."""
    known = followed.report.register
    others = [
        report
        for report in given
        if report is not None and not is_of_cluster(report, followed.report)
        if known.is_standby_cluster or members_of(report).isdisjoint(followed.strangers)
    ]
    is_lost = followed.without_primary >= CLUSTER_LOST_AFTER
    later = [one for one in others if continues(one.register, known)]
    if later and (is_lost or known.is_standby_cluster):
        return max(later, key=lambda one: one.register.term)
    if followed.is_heard or not is_lost:
        return None
    # The cluster was created or adopted again, on most of its addresses.
    namesakes = [one for one in others if one.scope == followed.report.scope]
    chosen = _majority(
        [one for one in namesakes if not one.register.is_standby_cluster], len(given)
    )
    return None if chosen is None or continues(known, chosen.register) else chosen


def _majority(reports: Collection[RouteReport], asked: int) -> RouteReport | None:
    for one in reports:
        if 2 * sum(is_of_cluster(r, one) and is_of_cluster(one, r) for r in reports) > asked:
            return one
    return None
