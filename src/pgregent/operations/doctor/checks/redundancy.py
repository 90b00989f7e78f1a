"""Checks that the cluster serves, and that a standby could take over soon."""

from collections.abc import Iterator

from pgregent.member.health import live
from pgregent.member.health.finding_kinds import NOTE
from pgregent.member.health.findings import Finding, finding
from pgregent.operations.doctor.addresses import is_local
from pgregent.operations.doctor.facts import Cluster


def check_leader(cluster: Cluster) -> Iterator[Finding]:
    return live.leader_findings(cluster.status)


def check_hosts(cluster: Cluster) -> Iterator[Finding]:
    return live.host_findings(cluster.status)


def check_shared_host(cluster: Cluster) -> Iterator[Finding]:
    """Report members that all have one address. The forecasts take them for hosts of their own,
    which suits only a playground that no other host can reach."""
    hosts = {member.host.lower() for member in cluster.members}
    if len(cluster.members) > 1 and len(hosts) == 1 and not is_local(host := hosts.pop()):
        text = f"all members run on {host}, so the cluster does not survive the loss of that host"
        yield finding("host_critical", None, text)


def check_commits(cluster: Cluster) -> Iterator[Finding]:
    register = cluster.register
    if (
        register is None
        or not register.sync_sets
        or register.is_standby_cluster
        or register.electing
    ):
        return
    sync_set = register.sync_set
    primary = register.primary.name
    if not sync_set.asynchronous:
        return
    yield finding("asynchronous", None, "replication is asynchronous: a failover can lose commits")
    facts = cluster.facts.get(primary)
    seconds = facts.failover_without_short_lease if facts and not facts.short_lease_standbys else 0
    if seconds and not cluster.status.paused:
        text = f"the short lease is not in force, so a failover would take {seconds:g} s"
        if off := [name for name, one in cluster.facts.items() if not one.short_lease_allowed]:
            text += f": the configuration of {', '.join(off)} turns it off"
        yield finding("slow_failover", primary, text, NOTE if off else "")


def check_members(cluster: Cluster) -> Iterator[Finding]:
    members = {m.name: m for m in cluster.members}
    for name in sorted({*members, *cluster.statuses}.difference(cluster.unsupported)):
        member = members.get(name)
        own = cluster.statuses.get(name)
        if own is None:
            yield finding(
                "agent_unreachable", name, "its agent does not answer, so its host was not checked"
            )
        elif member is None or member.state == live.SILENT:
            text = f"its agent answers, but {cluster.status.name} gets no heartbeats from it"
            yield finding(
                "agent_unreachable",
                name,
                text,
                remedy="check that the agents reach each other's REST ports, and have the same key",
            )
        else:
            yield from live.server_findings(
                cluster.status,
                member,
                is_delayed=cluster.is_delayed(name),
                reads_archive=bool(own.reads_archive),
            )


def check_limits(cluster: Cluster) -> Iterator[Finding]:
    """Report the members whose max_wal_senders or max_replication_slots would be too low for a
    primary: it needs one of each for every standby and other consumer, and one for a base
    backup."""
    servers = cluster.servers()
    standbys = len(cluster.members) - 1
    leader = servers.get(cluster.leader or "")
    for name, server in servers.items():
        both = (server, leader or server)
        used = {
            "max_wal_senders": max(one.walsenders for one in both),
            "max_replication_slots": max(len(one.slots) for one in both),
        }
        for key, count in used.items():
            limit = int(server.settings[key])
            needed = max(count, standbys) + 1
            if limit < needed:
                text = (
                    f"{key} is {limit}, but the standbys, other consumers and a clone need {needed}"
                )
                yield finding("replication_limit", name, text)
