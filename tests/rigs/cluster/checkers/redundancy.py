"""Decides from the agents' statuses whether a cluster of members without tags has recovered."""

from typing import Any

from pgregent.common.client.statuses import Statuses
from pgregent.core.types.problem_kinds import SITE_UNPROTECTED


def why_not_redundant(statuses: Statuses, *, by_site: bool) -> str:
    """Return what keeps the cluster from surviving the loss of any one member, or "". With
    `by_site`, the synchronous standby set may leave standbys out."""
    if statuses.unreachable:
        return f"no answer from {', '.join(statuses.unreachable)}"
    best: Any = statuses.best
    if best.paused or not best.serving or not best.dcs.ok:
        return f"paused, without a primary or without the DCS: {best.why}; {best.dcs}"
    members = {member.name: member for member in best.members}
    timeline = members[best.primary].timeline
    for name, member in members.items():
        expected = "running" if name == best.primary else "streaming"
        if (member.state, member.timeline) != (expected, timeline):
            return f"{name} is not {expected} on timeline {timeline}: {member.why}"
    sync_set, *later = best.register.sync_sets
    if later or best.register.electing:
        return "the primary or the synchronous standby set is changing"
    named = {member.name for member in sync_set.members}
    missing = members.keys() - named - {best.primary}
    if missing and not (by_site and named):
        return f"not in the synchronous standby set: {', '.join(sorted(missing))}"
    problems = (problem for found in statuses.problems.values() for problem in found)
    return next((p.text for p in problems if p.kind == SITE_UNPROTECTED), "")
