"""Decides which cluster a gate follows, from what the clusters say. `choose` is a pure function.

A promoted standby cluster, a rehearsal, a restored cluster and a staging copy all have the same
data on a later timeline. Only the operator can tell them apart, and `promote-cluster` records that
as the register's `Promotion`. tests/entry/gate/test_choice_model.py checks the choice.
"""

from collections.abc import Collection, Sequence, Set
from dataclasses import dataclass

from pgregent.core.replacement import has_written, system_ids
from pgregent.core.routing.route_reports import RouteReport
from pgregent.core.types.register import REHEARSAL, REPLACEMENT
from pgregent.entry.gate.clusters import Cluster


@dataclass(frozen=True, slots=True, kw_only=True)
class Following:
    """The cluster that the gate has chosen last. A gate that starts has none."""

    cluster: Cluster
    serves: bool
    """True if its primary accepts writes, or still responds while no agent is heard."""
    seen_as_standbys: Set[str] = frozenset()
    """The given agents that reported a standby cluster since `serves` was last False. It is
    empty while `serves` is False."""
    seen_as_rivals: Set[str] = frozenset()
    """Those whose cluster has accepted writes beside this one, and has not been demoted since."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    cluster: Cluster | None
    why_none: str = ""
    """What clients are told; empty while no agent is heard."""


def choose(
    clusters: Sequence[Cluster],
    heard: Collection[Cluster],
    given: Set[str],
    following: Following | None,
) -> Choice:
    """Return the cluster for the gate's clients. `clusters` are those of the `given` agents, and
    the one that the gate follows."""
    if following is not None and _may_stay(following, clusters, heard, given):
        return Choice(cluster=following.cluster)
    writable = [one for one in heard if one.given and accepts_writes(one)]
    obstacles = {
        one.given: _obstacle(one, clusters, given) or _awaited(one, clusters, heard, following)
        for one in writable
    }
    candidates = [one for one in writable if not obstacles[one.given]]
    if len(candidates) == 1:
        return Choice(cluster=candidates[0])
    if candidates:
        # Any choice could split the writes, because another gate might choose the other one.
        names = " and ".join(map(_describe, candidates))
        why = f"{names} are primaries of different clusters, and none replaces the other"
        return Choice(cluster=None, why_none=f"{why}: demote one, or correct the gate's --agent")
    if following is not None and _may_wait_for(following.cluster, clusters, heard, given):
        return Choice(cluster=following.cluster)
    standbys = [one for one in heard if one.given and not accepts_writes(one)]
    if len(standbys) == 1 and not writable:
        return Choice(cluster=standbys[0])
    return Choice(cluster=None, why_none="; ".join(obstacles.values()))


def accepts_writes(cluster: Cluster) -> bool:
    """True unless it is a standby cluster. So a cluster's own failover moves no gate."""
    return not cluster.report.register.is_standby_cluster


def replaces(successor: RouteReport, other: RouteReport) -> bool:
    """True if `successor` was promoted as a replacement, and `other` wrote its data before."""
    promotion = successor.register.promotion
    if successor.register.is_standby_cluster or promotion is None or promotion.kind != REPLACEMENT:
        return False
    return has_written(
        other.register,
        other.former_system_id,
        system_id=promotion.system_id,
        parent=promotion.parent,
    )


def _system_ids(report: RouteReport) -> set[str]:
    return system_ids(report.register, report.former_system_id)


def _successors(cluster: Cluster, clusters: Sequence[Cluster]) -> list[Cluster]:
    others = (one for one in clusters if one is not cluster and one.given)
    return [one for one in others if replaces(one.report, cluster.report)]


def _is_rehearsal(cluster: Cluster, given: Set[str]) -> bool:
    """True if the gate must avoid the cluster as a rehearsal. A gate that was given no other
    cluster has nowhere else to go, and serves it."""
    promotion = cluster.report.register.promotion
    if promotion is None or promotion.kind != REHEARSAL or not accepts_writes(cluster):
        return False
    listed = tuple(cluster.report.api_urls.values())
    others = given - set(cluster.given)
    return not all(any(one.startswith(f"{url}/") for one in listed) for url in others)


def _may_stay(
    following: Following, clusters: Sequence[Cluster], heard: Collection[Cluster], given: Set[str]
) -> bool:
    """True if the gate keeps its cluster. Leaving closes all sessions, so it needs a reason."""
    own = following.cluster
    if not accepts_writes(own) or _is_rehearsal(own, given):
        return False
    if not (successors := _successors(own, clusters)):
        return following.serves or own in heard
    # No successor could ask this site, whose primary the gate has served without a break since it
    # saw them as standby clusters. So the site was never lost: only a link was cut.
    seen = following.seen_as_standbys
    return not any(_is_confirmed(one) or seen.isdisjoint(one.given) for one in successors)


def _is_confirmed(successor: Cluster) -> bool:
    promotion = successor.report.register.promotion
    return promotion is not None and promotion.is_confirmed


def _may_wait_for(
    own: Cluster, clusters: Sequence[Cluster], heard: Collection[Cluster], given: Set[str]
) -> bool:
    """Whether to keep the readers on a cluster that is silent or demoted."""
    if not own.given or _is_rehearsal(own, given):
        return False
    return not accepts_writes(own) or (own not in heard and not _successors(own, clusters))


def _obstacle(cluster: Cluster, clusters: Sequence[Cluster], given: Set[str]) -> str:
    """Say why a cluster that accepts writes gets no writers; empty if it may."""
    name = _describe(cluster)
    if successors := _successors(cluster, clusters):
        return (
            f"the cluster of {name} was replaced by that of {_describe(successors[0])}: start that "
            "one, demote it, or remove its agents from the gate's --agent"
        )
    if _is_rehearsal(cluster, given):
        return (
            f"the cluster of {name} was promoted as a rehearsal: to use it, run `pgregent "
            "promote-cluster --replace` there, or give the gate only its members"
        )
    return ""


def _awaited(
    cluster: Cluster,
    clusters: Sequence[Cluster],
    heard: Collection[Cluster],
    following: Following | None,
) -> str:
    """Say which silent cluster keeps the writers from `cluster`; empty if none does."""
    for silent in clusters:
        if silent not in heard and _must_wait_for(silent, cluster, clusters, following):
            return (
                f"{_describe(cluster)} does not replace the cluster of {_describe(silent)}, which "
                "does not answer: start that one, or remove its agents from the gate's --agent"
            )
    return ""


def _must_wait_for(
    silent: Cluster, cluster: Cluster, clusters: Sequence[Cluster], following: Following | None
) -> bool:
    """True if the writers may still belong to `silent`, and so must not go to `cluster`."""
    register = silent.report.register
    kind = register.promotion.kind if register.promotion else ""
    # The operator has ruled it out: by --agent, by a demotion, as a rehearsal, or by a replacement.
    is_writable = accepts_writes(silent) and kind != REHEARSAL
    if not silent.given or not is_writable or _successors(silent, clusters):
        return False
    # The two have different data, so one address is a mistake. An outage cannot tell which.
    if _system_ids(cluster.report).isdisjoint(_system_ids(silent.report)):
        return True
    # Neither a promotion's record nor this gate has chosen it, so nothing prefers it.
    if kind != REPLACEMENT and (following is None or following.cluster is not silent):
        return False
    # One that has accepted writes at the same time is a copy, however high its timeline is.
    if following is not None and not following.seen_as_rivals.isdisjoint(cluster.given):
        return True
    # Only a later timeline can come from a promotion since then, which `edit-config` leaves
    # without a record. Otherwise `cluster` is the former site, and lacks the newer commits.
    return cluster.report.register.term <= register.newest_term


def primary_address(cluster: Cluster) -> str:
    """Return the primary's host and port, or else its name."""
    report = cluster.report
    name = report.register.primary.name
    records = (
        one for one in (report.member, report.primary) if one and one.incarnation.name == name
    )
    return next((f"{one.host}:{one.port}" for one in records), name)


def _describe(cluster: Cluster) -> str:
    name = cluster.report.register.primary.name
    address = primary_address(cluster)
    return name if address == name else f"{name} ({address})"
