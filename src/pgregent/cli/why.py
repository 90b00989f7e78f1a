"""`pgregent why`: the cluster's state, what it waits for, and what a failure would cause."""

import time

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import format_option, print_json
from pgregent.cli.target import target_options
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.json_format import write_answer
from pgregent.common.ports.time_limits import time_limit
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
        m.name: {
            "state": m.state,
            "why": m.why,
            "code": _state_code(statuses, m.name),
            "problems": [*map(write_answer, problems[m.name])],
        }
        for m in best.members
    }
    return {
        "v": 1,
        "primary": best.primary,
        "serving": best.serving,
        "term": best.term,
        "why": best.why,
        "succession": best.succession,
        "tolerance": best.tolerance,
        "if_dies": best.if_dies,
        "dcs": write_answer(best.dcs),
        "verdict": write_answer(best.verdict),
        "health": health_of(statuses),
        "hosts": write_answer(best.hosts),
        "sites": write_answer(best.sites),
        "failback": _failback(statuses),
        "members": members,
        "silent": statuses.unreachable,
    }


def _state_code(statuses: Statuses, name: str) -> str:
    status = statuses.by_node.get(name)
    return status.state_code if status else ""


def _failback(statuses: Statuses) -> str:
    status = statuses.by_node.get(statuses.primary or "")
    return status.failback if status else ""


def explanation_lines(statuses: Statuses) -> list[str]:
    if (best := statuses.best) is None:
        return ["the agents have not reported a cluster state yet"]
    members = {member.name: member for member in best.members}
    health = health_of(statuses)
    lines = [headline(health), *verdict_lines(statuses)]
    if not is_outage(statuses):
        lines += filter(None, (best.tolerance, _failback(statuses)))
    facts = fact_lines(health, newest_checks(statuses), with_remedies=True)
    lines += [*(line for _, line in facts), ""]
    for name, member in members.items():
        parts = (member.state, member.why)
        code = _state_code(statuses, name)
        note = f" [{code}]" if code else age_note(statuses, name)
        lines.append(f"{name}: {': '.join(str(part) for part in parts if part)}{note}")
    shown = {name for name, m in members.items() if m.state == "not answering"}
    lines += [f"{n}: its agent does not answer" for n in statuses.unreachable if n not in shown]
    dcs = best.dcs
    lines.append(f"DCS: {dcs.why or ('reachable' if dcs.ok else 'unknown')}")
    if is_outage(statuses):
        return lines
    if_dies = best.if_dies
    lines += ["", *(f"if {name} failed now: {sentence}" for name, sentence in if_dies.items())]
    for site, loss in best.sites.items():
        lines.append(f"if site {site} ({', '.join(loss.members)}) failed now: {loss.text}")
    return lines
