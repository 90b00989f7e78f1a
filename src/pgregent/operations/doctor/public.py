"""What the metrics, the status and the web page tell of the findings. Anyone may read them."""

from collections.abc import Collection, Iterable
from dataclasses import asdict, replace
from typing import cast

from pgregent.common.messages.health import CheckedFinding, Checks
from pgregent.core.types.check_results import FindingLabels
from pgregent.member.health.finding_kinds import KINDS, NOTE, PRIVATE, PRIVATE_KIND
from pgregent.member.health.findings import Finding, abridged, finding, worst_first
from pgregent.member.health.judge import judge
from pgregent.member.health.live import live_findings
from pgregent.member.health.planned import operations
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.report import Report, build_report, run_checks


def public_labels(
    findings: Iterable[Finding], ignored: Collection[str]
) -> tuple[FindingLabels, ...]:
    """Return the labels of the findings that are not ignored. A private finding shows only its
    severity, so that it can raise an alert without telling an attacker what to try, or where."""
    found = {
        FindingLabels(kind=PRIVATE, severity=one.severity, member="")
        if _is_private(one.kind)
        else FindingLabels(kind=one.kind, severity=one.severity, member=one.member or "")
        for one in findings
        if one.kind not in ignored
    }
    return tuple(sorted(found))


def public_checks(findings: list[Finding], cluster: Cluster, at: float) -> Checks:
    """Return the findings that the heartbeats did not show. The others must not outlast them."""
    ignored = cluster.ignored_kinds()
    delayed = [name for name in cluster.facts if cluster.is_delayed(name)]
    readers = [name for name, status in cluster.answers() if status.reads_archive]
    live = live_findings(cluster.status, cluster.problems, delayed=delayed, archive_readers=readers)
    known = {(one.kind, one.member) for one in live}
    # A status knows which of the DCS's servers are down only for seconds after a survey.
    hosts = cluster.status.hosts
    known -= {("host_critical", name) for name, loss in hosts.items() if loss.stops_dcs}
    # That a stopped server could not be checked is no news either.
    known |= {("not_checked", name) for kind, name in known if kind == "postgres_down"}
    known |= {("not_checked", one.member) for one in operations(cluster.status) if one.member}
    left = [
        one
        for one in findings
        if one.severity != NOTE and one.kind not in ignored and (one.kind, one.member) not in known
    ]
    shown = worst_first(map(_without_private, public_findings(left, cluster))) if left else []
    return {
        "at": at,
        "ago": 0.0,
        "is_overdue": False,
        "findings": [cast(CheckedFinding, asdict(one)) for one in abridged(shown)],
        "ignored": sorted(kind for kind in ignored if not _is_private(kind)),
        "delayed": delayed,
        "archive_readers": readers,
    }


def public_report(scope: str, findings: list[Finding], cluster: Cluster | None) -> Report:
    """Return the report without the private findings. Its verdict counts them, as that of the
    status does."""
    shown = public_findings(findings, cluster)
    report = build_report(scope, shown, cluster, filter(_is_private, KINDS))
    if cluster is None:
        return report
    ignored = cluster.ignored_kinds()
    counted = (one if one.kind in ignored else _without_private(one) for one in shown)
    return replace(report, health=judge(cluster.status, dict.fromkeys(counted), None, ignored))


def _is_private(kind: str) -> bool:
    return kind in KINDS and KINDS[kind].private


def _without_private(one: Finding) -> Finding:
    if not _is_private(one.kind):
        return one
    text = "there is a finding whose details are not public"
    remedy = PRIVATE_KIND.remedy
    return Finding(kind=PRIVATE, severity=one.severity, member=None, text=text, remedy=remedy)


def public_findings(findings: list[Finding], cluster: Cluster | None) -> list[Finding]:
    """Replace the texts that may quote an error, or name a role or a file, by their summaries."""
    of_probes = set[Finding]()
    if cluster is not None:
        of_probes = set(run_checks(cluster)) - set(run_checks(replace(cluster, probes={})))

    def shown(one: Finding) -> Finding:
        kind = KINDS.get(one.kind)
        if kind is None or not (kind.quotes_errors or one in of_probes):
            return one
        text = f"{kind.summary}; `pgregent doctor` has details"
        return finding(one.kind, one.member, text, one.severity)

    return worst_first(map(shown, findings))
