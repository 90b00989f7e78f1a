"""Passes on what the agents themselves have noticed, and what they could not examine."""

from collections.abc import Iterator

from pgregent.core.reports.finding_kinds import KINDS, WARNING
from pgregent.core.types.problem_kinds import CHECKSUM_FAILURE, REPLACED, WRAPAROUND
from pgregent.doctor.facts import Cluster
from pgregent.doctor.findings import Finding, finding


def check_problems(cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding for each problem that an agent's own monitoring reports."""
    # The leader's facts have the exact ages, which `check_wraparound` reports.
    checked = WRAPAROUND if cluster.leader in cluster.servers() else None
    for name, problems in cluster.problems.items():
        # `check_databases` says which databases have checksum failures.
        catalog = cluster.probes[name].catalog if name in cluster.probes else None
        skipped = (checked, CHECKSUM_FAILURE if catalog and catalog.checksum_failures else None)
        shown = (p for p in problems if p["kind"] not in skipped)
        yield from (_of_problem(p["kind"], name, p["text"]) for p in shown)


def _of_problem(kind: str, member: str, text: str) -> Finding:
    """Return a problem's finding, also for a kind that only a newer release knows."""
    if kind in KINDS:
        return finding(kind, None if kind == REPLACED else member, text)
    remedy = "run `pgregent doctor` of this member's release; see docs/monitoring.md#doctor"
    return Finding(kind=kind, severity=WARNING, member=member, text=text, remedy=remedy)


def check_completeness(cluster: Cluster) -> Iterator[Finding]:
    for name, facts in (*cluster.facts.items(), *cluster.probes.items()):
        for one in facts.unchecked:
            yield finding("not_checked", name, f"could not check {one.what}: {one.why}")
