"""Checks the DCS: whether the agents reach it, its servers, its alarms and its quota."""

from collections.abc import Iterator
from dataclasses import replace

from pgregent.common.ports.health import DcsFacts
from pgregent.common.utilities.sizes import format_size
from pgregent.member.health.finding_kinds import CRITICAL, NOTE
from pgregent.member.health.findings import Finding, finding
from pgregent.member.health.live import dcs_findings
from pgregent.operations.doctor.checks.storage import CRITICAL_FREE, MIN_FREE
from pgregent.operations.doctor.facts import Cluster


def check_dcs(cluster: Cluster) -> Iterator[Finding]:
    for name, status in cluster.answers():
        yield from dcs_findings(name, status)
    # What all members see is reported once.
    seen = {name: list(_check(one.dcs)) for name, one in cluster.facts.items() if one.dcs}
    for name, findings in seen.items():
        for one in findings:
            yield one if all(one in other for other in seen.values()) else replace(one, member=name)


def _check(dcs: DcsFacts) -> Iterator[Finding]:
    if dcs.product == "local":
        text = "the DCS is a file, so the cluster does not survive the loss of this machine"
        remedy = "for production, run three servers of a DCS on three hosts"
        yield finding("dcs_not_redundant", None, text, NOTE, remedy)
        return
    for server in dcs.servers:
        if server.error:
            yield finding("dcs_server_down", None, f"{server.name} does not serve: {server.error}")
        elif server.quota and (free := 1 - server.size / server.quota) < MIN_FREE:
            text = f"{server.name} uses {1 - free:.0%} of its quota of {format_size(server.quota)}"
            yield finding("dcs_quota", None, text, CRITICAL if free < CRITICAL_FREE else "")
    for alarm in dcs.alarms:
        yield finding("dcs_alarm", None, f"etcd has raised the alarm {alarm}, and rejects writes")
    if 0 < dcs.ensemble < 3:
        text = "the DCS has fewer than three servers: if one fails, no failover is possible"
        yield finding("dcs_not_redundant", None, text)
    for one in dcs.unchecked:
        yield finding("not_checked", None, f"could not check {one.what}: {one.why}")
    if dcs.ensemble > len(dcs.servers):
        text = (
            f"the DCS has {dcs.ensemble} servers, and only those in {dcs.product}.hosts "
            "were checked"
        )
        yield finding("not_checked", None, text, NOTE, "list all servers there")
    if dcs.product == "zookeeper":
        text = "ZooKeeper does not report its free space, or servers that zookeeper.hosts omits"
        yield finding("not_checked", None, text, NOTE, "monitor the disks of its hosts")
    if dcs.product == "kubernetes":
        text = "Kubernetes does not report the redundancy or the free space of its control plane"
        yield finding("not_checked", None, text, NOTE, "monitor its API servers and its etcd")
