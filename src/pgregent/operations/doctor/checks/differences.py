"""Finds settings that differ between members, so that a failover would affect clients or
backups."""

from collections.abc import Iterator, Mapping

from pgregent.member.health.findings import Finding, finding
from pgregent.operations.comparison.decisions.wording import Comparison
from pgregent.operations.doctor.facts import Cluster

OF_STANDBYS = ("restore_command", "create_replica_methods")
"""Settings that standbys use, so they are compared even on a member that is never promoted."""


def check_differences(cluster: Cluster) -> Iterator[Finding]:
    """Report the settings in which a member differs from the primary or standby leader."""
    leader = cluster.leader or ""
    if leader not in cluster.facts:
        return
    for name in sorted(cluster.facts.keys() - {leader}):
        yield from _compare_commands(cluster, name, leader)
        if not cluster.is_never_promoted(name):
            yield from _compare_servers(cluster, name, leader)


def _compare_commands(cluster: Cluster, name: str, leader: str) -> Iterator[Finding]:
    own = cluster.facts[name].commands
    theirs = cluster.facts[leader].commands
    for key in _differing(own, theirs):
        if key in OF_STANDBYS or not cluster.is_never_promoted(name):
            text = f"{key} differs from that of {leader}"
            if not (own[key] and theirs[key]):
                text = f"{key} is set on {name if own[key] else leader}, but not on "
                text += leader if own[key] else name
            yield finding("command_differs", name, text)


def _compare_servers(cluster: Cluster, name: str, leader: str) -> Iterator[Finding]:
    statuses = (status for member, status in cluster.answers() if member in (name, leader))
    pending = {str(key).lower() for one in statuses for key in one.pending_restart or ()}
    own = cluster.facts[name].setup
    theirs = cluster.facts[leader].setup
    if own is None or theirs is None:
        return
    hosts = {member.host for member in cluster.members}
    comparison = Comparison(primary=leader, theirs=theirs, member=name, own=own, hosts=hosts)
    differences = [one for one in comparison.differences() if one.name not in pending]
    for one in differences:
        if not one.is_tuning:
            kind = "access_differs" if one.is_access else "setting_differs"
            yield finding(kind, name, comparison.describe(one), remedy=comparison.remedy(one))
    if tuning := [one for one in differences if one.is_tuning]:
        text = "; ".join(map(comparison.describe, tuning))
        remedy = f"unless that is intended, {comparison.remedy(*tuning)}"
        yield finding("tuning_differs", name, text, remedy=remedy)


def _differing(own: Mapping[str, str], theirs: Mapping[str, str]) -> list[str]:
    return sorted(key for key in own.keys() & theirs.keys() if own[key] != theirs[key])
