"""Runs all checks of `pgregent doctor`, and builds the report from their findings."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from pgregent.common.messages.health import Health
from pgregent.core.types.gate_status import GateStatus
from pgregent.core.types.problem_kinds import REPLACED
from pgregent.member.health.finding_kinds import INTERNAL_ERROR, NOTE, OF_PRODUCTION, OK, SEVERITIES
from pgregent.member.health.findings import Finding, finding, worst_first
from pgregent.member.health.judge import judge
from pgregent.operations.doctor.checks import (
    access,
    agents,
    backups,
    dcs,
    dcs_reach,
    differences,
    gates,
    maintenance,
    readiness,
    redundancy,
    sites,
    stalls,
    storage,
    upstream,
    warmup,
)
from pgregent.operations.doctor.checks.backups import BackupSummary, summarize
from pgregent.operations.doctor.checks.stalls import StallReport, report_stalls
from pgregent.operations.doctor.checks.upstream import StandbyClusterSummary
from pgregent.operations.doctor.facts import Cluster

SUBJECTS = (
    redundancy,
    sites,
    upstream,
    agents,
    storage,
    backups,
    dcs,
    dcs_reach,
    maintenance,
    differences,
    readiness,
    gates,
    warmup,
    stalls,
    access,
)
"""The modules with checks. Findings of equal severity are shown in this order."""

CHECKS: tuple[Callable[[Cluster], Iterable[Finding]], ...] = tuple(
    function
    for module in SUBJECTS
    for name, function in vars(module).items()
    if name.startswith("check_")
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The result of `pgregent doctor`. Users' programs and the web page read it as JSON."""

    v: int = 1
    scope: str
    status: str
    """The worst severity among the findings; OK if there are only notes."""
    findings: tuple[Finding, ...]
    ignored: tuple[str, ...]
    """The kinds whose findings were left out."""
    backups: BackupSummary
    gates: tuple[GateStatus, ...] = ()
    stalls: StallReport | None = None
    standby_cluster: StandbyClusterSummary | None = None
    health: Health | None = None
    """The cluster's verdict; None if no agent answers."""


def run_checks(cluster: Cluster) -> list[Finding]:
    """Return all findings, the worst first. If a check raises an exception, that becomes a finding
    too, and the other checks still run."""
    found: list[Finding] = []
    for check in CHECKS:
        try:
            found += check(cluster)
        except Exception as error:
            name = f"{check.__module__}.{check.__name__}"
            text = f"{name} failed because of a bug in pgregent: {error!r}"
            found.append(finding(INTERNAL_ERROR, None, text))
    if any(one.kind == REPLACED for one in found):
        found = [one for one in found if one.kind not in OF_PRODUCTION]
    return worst_first(found)


def build_report(
    scope: str, findings: Sequence[Finding], cluster: Cluster | None, ignored: Iterable[str] = ()
) -> Report:
    """Return the report on the cluster `scope`, without the findings of the `ignored` kinds, and of
    those that the members' configuration ignores."""
    hidden = {*ignored, *(cluster.ignored_kinds() if cluster else ())}
    shown = tuple(one for one in findings if one.kind not in hidden)
    severities = (one.severity for one in shown if one.severity != NOTE)
    return Report(
        scope=scope,
        status=min(severities, key=SEVERITIES.index, default=OK),
        findings=shown,
        ignored=tuple(sorted(hidden)),
        backups=summarize(cluster),
        gates=gates.list_gates(cluster),
        stalls=report_stalls(cluster),
        standby_cluster=upstream.summarize(cluster, findings),
        health=judge(cluster.status, dict.fromkeys(findings), None, hidden) if cluster else None,
    )
