"""Checks whether a cluster is fully redundant: it would survive the loss of any one member."""

from collections.abc import Mapping
from typing import Any

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import Status
from pgregent.core.types.problem_kinds import SITE_UNPROTECTED
from pgregent.operations.client.members import require_register

Tags = Mapping[str, Any]


def why_not_redundant(statuses: Statuses) -> str:
    """Return why the cluster is not fully redundant, or "" if it is."""
    best = statuses.best
    if best is None or statuses.unreachable:
        return f"no answer from the agents of {', '.join(statuses.unreachable)}"
    if best.paused:
        return "automatic failover is paused: run `pgregent resume`"
    if not best.serving:
        return f"no primary accepts writes: {best.why}"
    tags = {name: _tags(status) for name, status in statuses.by_node.items()}
    # No failover needs a standby that only replays the archive.
    members = [m for m in best.members if not tags.get(m.name, {}).get("nostream")]
    for member in members:
        expected = "running" if member.name == best.primary else "streaming"
        if member.state != expected:
            return f"{member.name} is {member.state}, not {expected}: {member.why}"
    if len({member.timeline for member in members}) != 1:
        return "the members are on different timelines"
    register = require_register(best)
    if len(register.sync_sets) != 1 or register.electing:
        return "the primary or the synchronous standby set is changing"
    standbys = {m.name: tags.get(m.name, {}) for m in members if m.name != best.primary}
    named = {member.name for member in register.sync_sets[0].members}
    why = _why_too_few_synchronous(statuses, standbys, named)
    return why or ("" if best.dcs.ok else f"the DCS: {best.dcs.why}")


def _why_too_few_synchronous(
    statuses: Statuses, standbys: Mapping[str, Tags], named: set[str]
) -> str:
    if statuses.judged.synchronous_cross_site == "any":
        lacks = _lacks_a_standby(standbys, named)
        return "waiting until all standbys are synchronous again" if lacks else ""
    problems = (problem for found in statuses.problems.values() for problem in found)
    why = "" if named else "waiting for a synchronous standby"
    return next((p.text for p in problems if p.kind == SITE_UNPROTECTED), why)


def _tags(status: Status | None) -> Tags:
    return status.tags if status else {}


def _lacks_a_standby(standbys: Mapping[str, Tags], named: set[str]) -> bool:
    """True if the synchronous standby set `named` lacks a standby that its tags do not exclude."""
    priorities = {name: tags.get("sync_priority", 1) for name, tags in standbys.items()}
    least = min((priorities[name] for name in named & priorities.keys()), default=1)
    return any(
        priorities[name] >= least
        and not (tags.get("nosync") or tags.get("replicatefrom") in standbys)
        for name, tags in standbys.items()
        if name not in named
    )
