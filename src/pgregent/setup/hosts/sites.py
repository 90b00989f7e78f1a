"""What follows from the hosts' sites: the dynamic configuration, and what `init` reports."""

from collections.abc import Iterator
from typing import Any

from pgregent.core.types.settings import CrossSite
from pgregent.setup.hosts import cluster_file
from pgregent.setup.hosts.cluster_file import Cluster


def dynamic_keys(cluster: Cluster) -> dict[str, Any]:
    """Return the keys for bootstrap.dcs; none unless the members are in two sites or more."""
    if len(sites := _member_sites(cluster)) < 2:
        return {}
    return {"synchronous_cross_site": CrossSite.PREFER_REMOTE.value, "sites": sites}


def _member_sites(cluster: Cluster) -> list[str]:
    by_site = cluster.hosts_by_site.items()
    return sorted(site for site, hosts in by_site if cluster.members.keys() & hosts)


def layout(cluster: Cluster) -> Iterator[str]:
    """Return a line for each site."""
    for site, hosts in cluster.hosts_by_site.items():
        names = ", ".join(name + " (witness)" * (name == cluster.witness) for name in hosts)
        servers = f"{_count_servers(cluster, hosts)} of {len(cluster.dcs_hosts)} DCS servers"
        yield f"site {site}: {names}; {servers}"


def _count_servers(cluster: Cluster, hosts: list[str]) -> int:
    return sum(name in cluster.dcs_hosts for name in hosts)


def warnings(cluster: Cluster) -> Iterator[str]:
    """Name each site whose loss would take all members, or the DCS's majority."""
    if len(sites := _member_sites(cluster)) == 1:
        yield (
            f"all members are in site {sites[0]}, so its loss would take all data: add a member in "
            "another site"
        )
    total = len(cluster.dcs_hosts)
    for site, hosts in cluster.hosts_by_site.items():
        if 2 * (lost := _count_servers(cluster, hosts)) >= total:
            yield (
                f"the loss of site {site} would take {lost} of the {total} DCS servers, so no "
                f"failover would be possible, and commits could hang: {_dcs_remedy(cluster)}"
            )


def _dcs_remedy(cluster: Cluster) -> str:
    if len(cluster.hosts_by_site) < 3:
        return (
            "the DCS needs a server in each of three sites; in a new cluster, one can be a "
            "--witness"
        )
    current = cluster.dcs_hosts
    spread = cluster_file.spread_servers(cluster)
    if len(current) != len(spread):
        return "move servers until each site has less than half, as docs/operations.md says"
    old = (name for name in current if name not in spread)
    new = (name for name in spread if name not in current)
    moves = ", then ".join(f"from {a} to {b}" for a, b in zip(old, new, strict=True))
    return f"move a DCS server {moves}, as docs/operations.md says"
