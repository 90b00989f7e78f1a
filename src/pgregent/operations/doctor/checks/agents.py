"""Passes on what the agents themselves have noticed, and what they could not examine."""

from collections.abc import Iterator

from pgregent.core.types.problem_kinds import CHECKSUM_FAILURE, READ_ONLY, WRAPAROUND
from pgregent.member.health.finding_kinds import NOTE
from pgregent.member.health.findings import Finding, finding
from pgregent.member.health.live import problem_finding
from pgregent.operations.doctor.facts import Cluster


def check_problems(cluster: Cluster) -> Iterator[Finding]:
    """Pass on what each member has found by itself, from its heartbeats and from its facts."""
    # The leader's facts have the exact ages, which `check_wraparound` reports.
    checked = WRAPAROUND if cluster.leader in cluster.servers() else None
    for name in dict.fromkeys((*cluster.problems, *cluster.facts)):
        # `check_databases` says which databases have checksum failures.
        catalog = cluster.probes[name].catalog if name in cluster.probes else None
        skipped = [checked, CHECKSUM_FAILURE if catalog and catalog.checksum_failures else None]
        # `check_read_only` says in which file the parameter is set.
        if catalog and any(one.is_in_file for one in catalog.read_only):
            skipped.append(READ_ONLY)
        own = cluster.facts[name].findings if name in cluster.facts else ()
        problems = (*cluster.problems.get(name, ()), *own)
        yield from (problem_finding(name, p) for p in problems if p.kind not in skipped)


def check_completeness(cluster: Cluster) -> Iterator[Finding]:
    for name, facts in (*cluster.facts.items(), *cluster.probes.items()):
        for one in facts.unchecked:
            text = f"could not check {one.what}: {one.why}"
            if one.is_postponed:
                remedy = "run `pgregent doctor` again, or leave them to the regular probes"
                yield finding("not_checked", name, text, NOTE, remedy)
            else:
                yield finding("not_checked", name, text)
