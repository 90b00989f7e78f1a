"""`pgregent why`: the cluster's state, what it waits for, and what a failure would cause."""

import time

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import format_option, print_json
from pgregent.cli.target import target_options
from pgregent.common.ports.time_limits import time_limit
from pgregent.member.api.client import Statuses
from pgregent.member.api.last_checks import RENEW_AFTER_S
from pgregent.operations.client.health import fact_lines, headline, health_of, newest_checks
from pgregent.operations.client.members import age_note, is_outage, verdict_lines
from pgregent.operations.client.target import Target, check_dcs, poll_agents_or_fail

_CHECKS_S = 1.0
"""Seconds for which the command waits for the agents to repeat their checks."""
_POLL_S = 0.1


@click.command(
    "why", cls=Command, examples={"Ask what would happen if a member failed now.": "pgregent why"}
)
@target_options
@format_option("pretty", "json")
def command(target: Target, form: str) -> None:
    """Explain the cluster's state and the effect of a failure.

    Shows the cluster's verdict with its remedies, what each member is doing or waiting for, and
    what would happen if it, or its whole site, failed now.
    """
    statuses = check_dcs(target, _poll_with_new_checks(target))
    if form == "json":
        print_json(_summary(statuses))
        return
    for line in explanation_lines(statuses):
        click.echo(line)


def _poll_with_new_checks(target: Target) -> Statuses:
    """Poll the agents until one has recent findings. Worse news than those does not wait."""
    deadline = time.monotonic() + time_limit(_CHECKS_S)
    while True:
        statuses = poll_agents_or_fail(target, renew=True)
        checks = newest_checks(statuses)
        is_urgent = is_outage(statuses) or statuses.unreachable
        if checks is None or checks["ago"] <= RENEW_AFTER_S or is_urgent:
            return statuses
        if time.monotonic() > deadline:
            return statuses
        time.sleep(_POLL_S)


def _summary(statuses: Statuses) -> dict[str, object]:
    best = statuses.judged
    problems = statuses.problems
    members = {
        m["name"]: {
            "state": m.get("state"),
            "why": m.get("why"),
            "code": _state_code(statuses, m["name"]),
            "problems": problems[m["name"]],
        }
        for m in best.get("members") or ()
    }
    return {
        "v": 1,
        "primary": best.get("primary"),
        "serving": best.get("serving"),
        "term": best.get("term"),
        "why": best.get("why"),
        "succession": best.get("succession"),
        "tolerance": best.get("tolerance"),
        "if_dies": best.get("if_dies"),
        "dcs": best.get("dcs"),
        "verdict": best.get("verdict"),
        "health": health_of(statuses),
        "hosts": best.get("hosts") or {},
        "sites": best.get("sites") or {},
        "failback": _failback(statuses),
        "members": members,
        "silent": statuses.unreachable,
    }


def _state_code(statuses: Statuses, name: str) -> str:
    return (statuses.by_node.get(name) or {}).get("state_code", "")


def _failback(statuses: Statuses) -> str:
    return (statuses.by_node.get(statuses.primary or "") or {}).get("failback") or ""


def explanation_lines(statuses: Statuses) -> list[str]:
    best = statuses.judged
    members = {member["name"]: member for member in best.get("members") or ()}
    if not best:
        return ["the agents have not reported a cluster state yet"]
    health = health_of(statuses)
    lines = [headline(health), *verdict_lines(statuses)]
    if not is_outage(statuses):
        lines += filter(None, (best.get("tolerance"), _failback(statuses)))
    facts = fact_lines(health, newest_checks(statuses), with_remedies=True)
    lines += [*(line for _, line in facts), ""]
    for name, member in members.items():
        parts = (member.get("state"), member.get("why"))
        code = _state_code(statuses, name)
        note = f" [{code}]" if code else age_note(statuses, name)
        lines.append(f"{name}: {': '.join(str(part) for part in parts if part)}{note}")
    shown = {name for name, m in members.items() if m.get("state") == "not answering"}
    lines += [f"{n}: its agent does not answer" for n in statuses.unreachable if n not in shown]
    dcs = best.get("dcs") or {}
    lines.append(f"DCS: {dcs.get('why') or ('reachable' if dcs.get('ok') else 'unknown')}")
    if is_outage(statuses):
        return lines
    if_dies = best.get("if_dies") or {}
    lines += ["", *(f"if {name} failed now: {sentence}" for name, sentence in if_dies.items())]
    for site, loss in (best.get("sites") or {}).items():
        lines.append(f"if site {site} ({', '.join(loss['members'])}) failed now: {loss['text']}")
    return lines
