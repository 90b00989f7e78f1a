"""Checks that each member could still use the DCS after the loss of another member's host.

The forecasts have only the view of one agent, but a successor depends on its own file.
"""

from collections.abc import Iterator

from pgregent.common.ports.health import DcsFacts
from pgregent.core.reports.dcs_majority import Ensemble, Majority, Server, dcs_after_loss
from pgregent.member.health.findings import Finding, finding, format_list
from pgregent.operations.doctor.addresses import is_local
from pgregent.operations.doctor.facts import Cluster

_KIND = "dcs_majority_unknown"


def check_majority(cluster: Cluster) -> Iterator[Finding]:
    host_of = {member.name: member.host.lower() for member in cluster.members}
    hosts = frozenset(host_of.values())
    forecasts = cluster.status.hosts
    reported = {host_of.get(name) for name, loss in forecasts.items() if loss.stops_dcs}
    for name, facts in cluster.facts.items():
        if name not in host_of or facts.dcs is None or not _seems_sound(facts.dcs):
            continue
        servers = tuple(Server(one.host, serves=True) for one in facts.dcs.servers if one.votes)
        ensemble = Ensemble(servers, facts.dcs.ensemble)
        others = sorted(hosts - reported - {host_of[name]})
        if risky := [host for host in others if not _survives(ensemble, host, hosts)]:
            text = (
                f"without the host {' or '.join(risky)}, its agent may not reach a majority of the "
                f"DCS: it knows only {format_list([one.name for one in facts.dcs.servers])}"
            )
            yield finding(_KIND, name, text)


def _seems_sound(dcs: DcsFacts) -> bool:
    """Whether the servers' hosts are known, and no other check reports the DCS's size or a server
    that is down. Kubernetes and a file name no hosts."""
    is_small = 0 < dcs.ensemble < 3
    has_hosts = bool(dcs.servers) and all(server.host for server in dcs.servers)
    return has_hosts and not is_small and not any(server.error for server in dcs.servers)


def _survives(ensemble: Ensemble, host: str, hosts: frozenset[str]) -> bool:
    # A host that the DCS's addresses do not name may be among them under another name.
    is_named = any(server.host.lower() == host for server in ensemble.servers)
    left = dcs_after_loss(ensemble, frozenset({host}), hosts - {host}, int(not is_named))
    return left.majority is Majority.KEPT


def check_way_to_consul(cluster: Cluster) -> Iterator[Finding]:
    """Report agents that share their only address of Consul, however many servers there are."""
    users: dict[str, list[str]] = {}
    for name, facts in cluster.facts.items():
        if facts.access and facts.dcs and facts.dcs.product == "consul" and facts.dcs.ensemble >= 3:
            for host in facts.access.dcs_hosts:
                users.setdefault(host.lower(), []).append(name)
    for host, names in users.items():
        if len(names) > 1 and not is_local(host):
            text = f"{format_list(names)} reach Consul only through {host}, which may be one host"
            remedy = "run a Consul agent on each member's host, and name that in consul.host"
            yield finding(_KIND, None, text, remedy=remedy)
