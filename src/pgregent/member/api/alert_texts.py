"""What the alert about each kind of finding says. The metrics give these texts to Prometheus.

They come from the table of kinds alone. A finding's own text or remedy could name a role, a path or
an address, and would begin a new series with each change.
"""

from collections.abc import Collection, Iterator, Mapping

from pgregent.common.manual.references import REFERENCE, address
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.member.api.node import Node
from pgregent.member.health.finding_kinds import KINDS, MERGED_INTO, NOTE, PRIVATE, PRIVATE_KIND

PUBLIC_KINDS = {
    **{name: kind for name, kind in KINDS.items() if not kind.private},
    **{name: KINDS[wider] for name, wider in MERGED_INTO.items()},
    PRIVATE: PRIVATE_KIND,
}
"""Each value that the label `kind` of a finding can have, also at an agent of release 0.7."""

DECIDED_BY_RULES = frozenset(
    {"postgres_down", "not_streaming", "replay_lag", "replay_paused", "paused", "pending_restart"}
    | {"no_backup", "backup_old", "backup_test_failed", "repository_unreadable"}
    | {"certificate_expiry"}
)
"""The kinds that alerts.yml derives from other metrics, with limits that users may change. An agent
cannot tell when that raises an alert."""


def alerting_kinds(node: Node) -> Collection[str]:
    """Return the kinds whose texts an alert may need now. All texts together are three times as
    long as the other metrics."""
    if any(not record.interval for record in node.peer_records):
        # That is an agent of release 0.7. It exports no texts, and its findings may be any.
        return PUBLIC_KINDS.keys()
    found = {one.kind for one in node.checks.findings if one.severity != NOTE}
    # A problem's gauge raises its alert before the checks have the finding.
    problems = {problem.kind for problem in record_of(node.state).problems}
    return found | problems | DECIDED_BY_RULES


def alert_texts(kinds: Collection[str], manual: str) -> Iterator[Mapping[str, str]]:
    """Yield each of these kinds that is public, with its summary, its first step, and the address
    of its section below the URL `manual`."""
    for name, kind in PUBLIC_KINDS.items():
        if name not in kinds:
            continue
        step, _, reference = kind.remedy.rpartition("; see ")
        if kind.details_from:
            step = f"run `pgregent {kind.details_from}` for the details; {step}"
        runbook = REFERENCE.sub(lambda one: address(one["page"], one["anchor"], manual), reference)
        yield {"kind": name, "summary": kind.summary, "remedy": step, "runbook": runbook}
