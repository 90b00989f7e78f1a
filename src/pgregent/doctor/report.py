"""Runs all checks of `pgregent doctor`.

A check is a function of `Cluster` that yields findings. To add one, name it in CHECKS, and its kind
in `findings.KINDS` and in docs/monitoring.md.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict
from typing import Any

from pgregent.core.types.problem_kinds import CHECKSUM_FAILURE, WRAPAROUND
from pgregent.doctor.checks import (
    access,
    backups,
    dcs,
    differences,
    maintenance,
    readiness,
    redundancy,
    sites,
    storage,
)
from pgregent.doctor.facts import Cluster
from pgregent.doctor.findings import NOTE, OK, SEVERITIES, Finding, finding


def _reported(cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding for each problem that an agent's own monitoring reports, and for each item
    that an agent could not check."""
    # The leader's facts have the exact ages, which `check_wraparound` reports.
    checked = WRAPAROUND if cluster.leader in cluster.servers() else None
    for name, problems in cluster.problems.items():
        # `check_databases` says which databases have checksum failures.
        has_catalog = name in cluster.probes and cluster.probes[name].catalog is not None
        skipped = (checked, CHECKSUM_FAILURE if has_catalog else None)
        shown = (p for p in problems if p["kind"] not in skipped)
        yield from (finding(p["kind"], name, p["text"]) for p in shown)
    for name, facts in (*cluster.facts.items(), *cluster.probes.items()):
        for one in facts.unchecked:
            yield finding("not_checked", name, f"could not check {one.what}: {one.why}")


CHECKS: dict[str, Callable[[Cluster], Iterable[Finding]]] = {
    "the primary": redundancy.check_leader,
    "commits": redundancy.check_commits,
    "the members": redundancy.check_members,
    "hosts": redundancy.check_hosts,
    "sites": sites.check_sites,
    "replication limits": redundancy.check_limits,
    "the agents' problems": _reported,
    "the archive": storage.check_archive,
    "backups": backups.check_backups,
    "slots": storage.check_slots,
    "disks": storage.check_disks,
    "the DCS": dcs.check_dcs,
    "certificates": maintenance.check_certificates,
    "versions": maintenance.check_versions,
    "differences between members": differences.check_differences,
    "upgrades": maintenance.check_upgrade,
    "restarts": maintenance.check_restarts,
    "settings": maintenance.check_settings,
    "transaction IDs": maintenance.check_wraparound,
    "starts": readiness.check_starts,
    "logins": readiness.check_logins,
    "databases": readiness.check_databases,
    "read-only defaults": readiness.check_read_only,
    "output plugins": readiness.check_plugins,
    "archivers": readiness.check_archivers,
    "poolers": readiness.check_poolers,
    "access": access.check_access,
}


def run_checks(cluster: Cluster) -> list[Finding]:
    """Return all findings, the worst first."""
    found: list[Finding] = []
    for what, check in CHECKS.items():
        try:
            found += check(cluster)
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            text = f"could not check {what}: an agent's answer is not as expected ({error!r})"
            remedy = "use the same release of pgregent everywhere"
            found.append(finding("not_checked", None, text, remedy=remedy))
    return sorted(dict.fromkeys(found), key=lambda one: SEVERITIES.index(one.severity))


def report(scope: str, findings: Iterable[Finding], ignored: Iterable[str] = ()) -> dict[str, Any]:
    """Return the JSON output of `pgregent doctor` for the cluster `scope`, without the findings of
    the `ignored` kinds."""
    hidden = set(ignored)
    shown = [one for one in findings if one.kind not in hidden]
    severities = (one.severity for one in shown if one.severity != NOTE)
    return {
        "v": 1,
        "scope": scope,
        "status": min(severities, key=SEVERITIES.index, default=OK),
        "findings": [asdict(one) for one in shown],
        "ignored": sorted(hidden),
    }
