"""What the metrics and the web page tell of the findings. Anyone may read both."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from pgregent.core.reports.finding_kinds import KINDS, PRIVATE
from pgregent.core.types.check_results import FindingLabels
from pgregent.doctor.facts import Cluster
from pgregent.doctor.findings import Finding, finding, worst_first
from pgregent.doctor.report import run_checks


def public_labels(
    findings: Iterable[Finding], ignored: Collection[str]
) -> tuple[FindingLabels, ...]:
    """Return the labels of the findings that are not ignored. A private finding shows only its
    severity, so that it can raise an alert without telling an attacker what to try, or where."""
    found = {
        FindingLabels(kind=PRIVATE, severity=one.severity, member="")
        if one.kind in KINDS and KINDS[one.kind].private
        else FindingLabels(kind=one.kind, severity=one.severity, member=one.member or "")
        for one in findings
        if one.kind not in ignored
    }
    return tuple(sorted(found))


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
