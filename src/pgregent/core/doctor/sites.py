"""Finds the sites whose failure would lose commits, stop writes, or cost the DCS its majority."""

from collections.abc import Iterator, Mapping
from typing import Any

from pgregent.core.doctor.facts import Cluster, DcsFacts
from pgregent.core.doctor.findings import NOTE, Finding, finding, format_list
from pgregent.core.site_losses import describe_dcs_loss, place_hosts

_SPREAD = "run the DCS in three sites, with less than half of its servers in each"


def check_sites(cluster: Cluster) -> Iterator[Finding]:
    sites = cluster.status.get("sites") or {}
    if len(sites) < 2:
        return
    for site, loss in sites.items():
        remedy = _SPREAD if loss.get("stops_dcs") else ""
        if loss["loses_commits"] or loss["stops_writes"] or remedy:
            text = f"if site {site} failed now: {loss['text']}"
            yield finding("site_critical", None, text, remedy=remedy)
    seen = [facts.dcs for facts in cluster.facts.values() if facts.dcs is not None]
    if seen and (dcs := max(seen, key=lambda one: len(one.servers))).product != "local":
        yield from _check_dcs(cluster, dcs, sites)


def _check_dcs(
    cluster: Cluster, dcs: DcsFacts, sites: Mapping[str, Mapping[str, Any]]
) -> Iterator[Finding]:
    """Report the sites whose failure would cost the DCS its majority. Unlike the forecast in the
    agents' status, this counts DCS servers that are down now, or missing from the configuration."""
    total = max(dcs.ensemble, len(dcs.servers))
    members = {site: loss["members"] for site, loss in sites.items()}
    host_of = {member["name"]: member["host"] for member in cluster.members}
    placed = place_hosts((server.host for server in dcs.servers), members, host_of)
    for site in sorted(filter(None, set(placed))):
        left = total - sum(
            where == site or bool(server.error)
            for server, where in zip(dcs.servers, placed, strict=True)
        )
        if 2 * left <= total and not sites[site].get("stops_dcs"):
            text = f"if site {site} failed now: {describe_dcs_loss(left, total)}"
            yield finding("site_critical", None, text, remedy=_SPREAD)
    unplaced = [one.name for one, where in zip(dcs.servers, placed, strict=True) if not where]
    if unplaced:
        text = f"the site of {format_list(unplaced)} is unknown: no member runs on the same host"
        remedy = "check that the DCS keeps its majority without any one site"
        yield finding("not_checked", None, text, NOTE, remedy)
