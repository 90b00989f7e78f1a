"""What a gate knows of each cluster to which its given agents belong. These are pure functions.

Agents are identified by their URLs, of which the operator has named the given ones.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from pgregent.core.routing.route_reports import RouteReport
from pgregent.core.routing.routes import share_a_member
from pgregent.core.types.register import REPLACEMENT


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """The state file has these fields, so other releases read them."""

    report: RouteReport
    """The one with the newest register, and with the addresses of all members."""
    given: tuple[str, ...]
    """The given agents that belonged to this cluster when they were last heard."""
    taken: tuple[str, ...] = ()
    """Those that did so earlier, and now belong to another cluster."""


def is_of_cluster(report: RouteReport, known: RouteReport) -> bool:
    """Whether `report` comes from the cluster of `known`. The system identifier would not tell:
    an upgrade changes it, and a copy from a backup has the same one."""
    have_terms = report.register.terms and known.register.terms
    same_members = not have_terms and not set(report.identities).isdisjoint(known.identities)
    return report.scope == known.scope and (
        same_members or share_a_member(report.register, known.register)
    )


def reports_of(cluster: Cluster, reports: Mapping[str, RouteReport]) -> dict[str, RouteReport]:
    return {url: one for url, one in sorted(reports.items()) if is_of_cluster(one, cluster.report)}


def with_reports(
    known: Iterable[Cluster],
    reports: Mapping[str, RouteReport],
    given: Collection[str],
    *,
    outdated: Collection[Cluster] = (),
) -> list[Cluster]:
    """Return the `known` clusters in their order, and then new ones, after the connected agents'
    `reports`. What is known of the `outdated` ones comes from before the gate's start."""
    clusters = list(known)
    for url, report in sorted(reports.items()):
        if url in given and not any(is_of_cluster(report, one.report) for one in clusters):
            clusters.append(Cluster(report=report, given=()))
    updated: list[Cluster] = []
    for cluster in clusters:
        new = _updated(cluster, reports, given, is_outdated=cluster in outdated)
        # Members that knew nothing of each other may have seemed to be two clusters.
        is_repeated = any(one.given and is_of_cluster(new.report, one.report) for one in updated)
        updated.append(replace(new, given=()) if is_repeated else new)
    return updated


def _updated(
    cluster: Cluster,
    reports: Mapping[str, RouteReport],
    given: Collection[str],
    *,
    is_outdated: bool,
) -> Cluster:
    own = reports_of(cluster, reports)
    urls = {*own, *(url for url in cluster.given if url not in reports)}
    report = _newest(list(own.values()), cluster.report, is_outdated=is_outdated)
    taken = {*cluster.given, *cluster.taken}.intersection(given) - urls
    kept = urls.intersection(given)
    # A silent cluster is gone if another one has most of its addresses.
    is_gone = not own and len(taken) > len(kept)
    return Cluster(
        report=report, given=() if is_gone else tuple(sorted(kept)), taken=tuple(sorted(taken))
    )


def _newest(reports: list[RouteReport], known: RouteReport, *, is_outdated: bool) -> RouteReport:
    """Return a cluster's newest report. A member that is cut off reports an old register, so the
    known one counts until its own primary is heard. If that one has an older register, the cluster
    has returned to snapshots. Of what a gate knew before its start, only a replacement counts
    against what the agents say."""
    if not reports:
        return known
    register = known.register
    hears_primary = any(one.member.incarnation.base == register.primary.base for one in reports)
    is_replacement = register.promotion is not None and register.promotion.kind == REPLACEMENT
    counts = not hears_primary and (is_replacement or not is_outdated)
    newest = max([*reports, known] if counts else reports, key=lambda one: one.register.seq)
    # Older reports can add or change a member's address, but remove no member.
    current = [r for r in reports if r.register.seq == newest.register.seq] or [known, *reports]
    return replace(newest, api_urls={n: url for r in current for n, url in r.api_urls.items()})
