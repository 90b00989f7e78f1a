"""Checks who can reach the agents, the DCS and PostgreSQL without proving an identity."""

from collections.abc import Iterator

from pgregent.member.health.finding_kinds import NOTE
from pgregent.member.health.findings import Finding, finding
from pgregent.operations.comparison.decisions.proxy_access import find_gap
from pgregent.operations.doctor.addresses import is_local
from pgregent.operations.doctor.facts import AccessFacts, Cluster


def check_access(cluster: Cluster) -> Iterator[Finding]:
    for name, facts in cluster.facts.items():
        if facts.access is not None:
            yield from _check_agent(name, facts.access)
        if facts.old_key:
            yield finding("old_key", name, facts.old_key)
    yield from _check_proxies(cluster)
    for name, server in cluster.servers().items():
        for line in server.hba:
            if line.method == "trust" and line.address and not is_local(line.address, line.netmask):
                text = (
                    f"line {line.number} of pg_hba.conf lets other hosts ({line.address}) "
                    "log in without a password"
                )
                yield finding("remote_trust", name, text)
    for name, status in cluster.answers():
        if status.drill:
            yield finding("drill_enabled", name, "`pgregent drill` may kill and freeze this member")


def _check_proxies(cluster: Cluster) -> Iterator[Finding]:
    """`access_differs` reports a standby whose records differ from the leader's."""
    facts = cluster.facts.get(cluster.leader or "")
    if facts is None or facts.setup is None:
        return
    hosts = {member.host for member in cluster.members}
    if gap := find_gap(facts.setup.hba, hosts, hosts):
        yield finding("proxy_access_missing", None, gap.text, remedy=gap.remedy)


def _check_agent(name: str, access: AccessFacts) -> Iterator[Finding]:
    if not is_local(access.rest_host):
        if not access.rest_authenticates:
            hosts = "the allowed hosts" if access.rest_has_allowlist else "the members' hosts"
            text = f"every user of {hosts} can change the cluster through the REST API"
            severity = NOTE if access.rest_has_allowlist else ""
            yield finding("rest_without_authentication", name, text, severity)
        if not access.rest_has_tls:
            yield finding("rest_without_tls", name, "the REST API is on the network without TLS")
    if access.key_is_public:
        yield finding("no_key", name, "its agent accepts commands that are signed without a secret")
    for setting in access.unverified:
        yield finding(
            "tls_unverified", name, f"with {setting}, any server's certificate is accepted"
        )
    if not access.dcs_authenticates and not all(map(is_local, access.dcs_hosts)):
        text = "whoever reaches the DCS can choose the primary and change the configuration"
        yield finding("dcs_without_authentication", None, text)
