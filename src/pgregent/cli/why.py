"""`pgregent why`: the cluster's state, what it waits for, and what a failure would cause."""

from typing import Any

import click

from pgregent.api.client import Statuses
from pgregent.cli.options import format_option, print_json
from pgregent.cli.target import target_options
from pgregent.client.members import age_note, is_outage, verdict_lines, warnings
from pgregent.client.target import Target, check_dcs, poll_agents_or_fail


@click.command("why")
@target_options
@format_option("pretty", "json")
def command(target: Target, form: str) -> None:
    """Explain the cluster's state and the effect of a failure.

    Shows what each member is doing or waiting for, and what would happen if it, or its whole site,
    failed now.
    """
    statuses = check_dcs(target, poll_agents_or_fail(target))
    if form == "json":
        print_json(_summary(statuses))
        return
    for line in _lines(statuses):
        click.echo(line)


def _summary(statuses: Statuses) -> dict[str, Any]:
    best = statuses.judged
    keys = ("primary", "serving", "term", "why", "succession", "tolerance", "if_dies", "dcs")
    problems = statuses.problems
    primary = statuses.by_node.get(statuses.primary or "") or {}
    members = {
        m["name"]: {
            "state": m.get("state"),
            "why": m.get("why"),
            "code": (statuses.by_node.get(m["name"]) or {}).get("state_code", ""),
            "problems": problems[m["name"]],
        }
        for m in best.get("members") or ()
    }
    return {
        "v": 1,
        **{key: best.get(key) for key in keys},
        "verdict": best.get("verdict"),
        "hosts": best.get("hosts") or {},
        "sites": best.get("sites") or {},
        "failback": primary.get("failback") or "",
        "members": members,
        "silent": statuses.unreachable,
    }


def _lines(statuses: Statuses) -> list[str]:
    summary = _summary(statuses)
    lines = verdict_lines(statuses) or ["the agents have not reported a cluster state yet"]
    if not is_outage(statuses):
        lines += filter(None, (summary["tolerance"], summary["failback"]))
    lines.append("")
    for name, member in summary["members"].items():
        parts = (member["state"], member["why"])
        code = f" [{member['code']}]" if member["code"] else age_note(statuses, name)
        lines.append(f"{name}: {': '.join(str(part) for part in parts if part)}{code}")
    shown = {name for name, m in summary["members"].items() if m["state"] == "not answering"}
    lines += [f"{n}: its agent does not answer" for n in summary["silent"] if n not in shown]
    dcs: dict[str, Any] = summary["dcs"] or {}
    lines.append(f"DCS: {dcs.get('why') or ('reachable' if dcs.get('ok') else 'unknown')}")
    lines += warnings(statuses)
    if is_outage(statuses):
        return lines
    if_dies: dict[str, str] = summary["if_dies"] or {}
    lines += ["", *(f"if {name} failed now: {sentence}" for name, sentence in if_dies.items())]
    for site, loss in summary["sites"].items():
        lines.append(f"if site {site} ({', '.join(loss['members'])}) failed now: {loss['text']}")
    return lines
