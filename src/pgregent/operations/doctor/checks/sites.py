"""Finds the sites whose failure would lose commits, stop writes, or cost the DCS its majority."""

from collections.abc import Iterator

from pgregent.common.ports.health import DcsFacts
from pgregent.member.health.finding_kinds import NOTE
from pgregent.member.health.findings import Finding, finding, format_list
from pgregent.operations.doctor.facts import Cluster

_SPREAD = (
    "start the DCS's servers that are down, and run the DCS in three sites, with less than half of "
    "its servers in each"
)


def check_sites(cluster: Cluster) -> Iterator[Finding]:
    sites = cluster.status.sites
    if len(sites) < 2:
        return
    for site, loss in sites.items():
        remedy = _SPREAD if loss.stops_dcs else ""
        if loss.loses_commits or loss.stops_writes or remedy:
            text = f"if site {site} failed now: {loss.text}"
            yield finding("site_critical", None, text, remedy=remedy)
    seen = [facts.dcs for facts in cluster.facts.values() if facts.dcs is not None]
    if seen and (dcs := max(seen, key=lambda one: len(one.servers))).product != "local":
        yield from _check_placement(cluster, dcs)


def _check_placement(cluster: Cluster, dcs: DcsFacts) -> Iterator[Finding]:
    hosts = {member.host.lower() for member in cluster.members}
    if unplaced := [server.name for server in dcs.servers if server.host.lower() not in hosts]:
        text = f"the site of {format_list(unplaced)} is unknown: no member runs on the same host"
        remedy = "check that the DCS keeps its majority without any one site"
        yield finding("not_checked", None, text, NOTE, remedy)
