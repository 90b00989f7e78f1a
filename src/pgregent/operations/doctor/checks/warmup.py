"""Checks the work that brings a new primary to full speed."""

from collections.abc import Iterator

from pgregent.member.health.findings import Finding, finding
from pgregent.operations.doctor.facts import Cluster


def check_warmup(cluster: Cluster) -> Iterator[Finding]:
    for member, facts in cluster.facts.items():
        status = facts.warmup
        if status.cache_note:
            text = f"a new primary's cache may be cold: {status.cache_note}"
            yield finding("cache_cold", member, text)
        if status.cache_failure:
            yield finding("warmup_failing", member, status.cache_failure)
