"""The fields of /pgregent/status that give the cluster's condition, and the forecasts."""

import time
from dataclasses import asdict

from pgregent.api.node import Node
from pgregent.core import explain
from pgregent.core.reasons import code_of
from pgregent.core.site_losses import explain_site_losses
from pgregent.core.tolerance import explain_tolerance
from pgregent.core.types.record import Record
from pgregent.core.types.status import VerdictFields
from pgregent.core.verdict import Condition, Verdict, verdict

_HEADLINES = {
    Condition.NO_PRIMARY: "no primary",
    Condition.UNKNOWN: "no primary is reachable from {name}",
    Condition.COMMITS_BLOCKED: "commits are blocked",
}


def verdict_fields(node: Node, own: Record) -> VerdictFields:
    """Return the fields. Commands of all releases print `why` and `succession`, so in an outage
    these have the whole verdict."""
    state = node.state
    found = verdict(state, own)
    has_primary = found.condition in (Condition.WRITABLE, Condition.COMMITS_BLOCKED)
    if found.reason is None:
        succession = explain.explain_failover(state, own)
        if_dies = explain.explain_failures(state, own)
        losses = explain_site_losses(state, own, node.dcs_hosts)
    else:
        advice = "; ".join(filter(None, (found.reason, found.remedy)))
        succession = explain.explain_failover(state, own) if has_primary else advice
        if_dies = dict.fromkeys(explain.all_records(state, own), "no forecast during an outage")
        losses = {}
    return {
        "verdict": {
            "condition": found.condition.value,
            "summary": found.summary,
            "since": None if found.since is None else node.to_epoch(found.since),
            "reason": found.reason or "",
            "code": code_of(found.reason or ""),
            "needed": list(found.needed),
            "remedy": found.remedy,
        },
        "serving": has_primary,
        "why": _first_line(node, found),
        "tolerance": explain_tolerance(state) if has_primary else "",
        "candidates": explain.failover_candidates(state, own, frozenset()),
        "succession": succession,
        "if_dies": if_dies,
        "sites": {site: asdict(loss) for site, loss in losses.items()},
    }


def _first_line(node: Node, found: Verdict) -> str:
    state = node.state
    if found.condition not in _HEADLINES or not found.primary:
        return found.summary
    line = _HEADLINES[found.condition].format(name=state.me.name)
    if found.since is not None:
        at = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(node.to_epoch(found.since)))
        line += f" since {at} ({state.now - found.since:.0f} s ago)"
    elif found.reason and found.condition is not Condition.COMMITS_BLOCKED:
        line += f" since {state.me.name}'s agent started ({state.now - state.started_at:.0f} s ago)"
        line += ", or earlier"
    return f"{line}: {found.summary}"
