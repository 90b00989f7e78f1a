"""`pgregent history`: which member became the primary, when, and why."""

import asyncio
import time
from collections.abc import Mapping
from dataclasses import asdict
from typing import Any

import click

from pgregent.api.client import Statuses, fetch_stalls
from pgregent.cli.options import FORMATS, format_option, print_rows, print_table
from pgregent.cli.target import cluster_argument, target_options
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.messages.status import HistoryEntry
from pgregent.stalls.decisions.absences import REBOOTED, RESTARTED, RESUMED, returns
from pgregent.stalls.decisions.record import Summary

COLUMNS = ("TL", "LSN", "Reason", "Timestamp", "New Leader", "Term")
OLD_LEADER = "Old Leader Gone"
"""An optional key in JSON and YAML. It is no column, because scripts count those."""
_CAME_BACK = {
    RESUMED: "and then the same agent resumed, so it was only frozen or cut off",
    REBOOTED: "and came back after a reboot of its host",
    RESTARTED: "and came back with a restarted agent",
}


@click.command("history")
@target_options
@cluster_argument
@format_option(*FORMATS)
def command(target: Target, form: str, *, only_changes: bool = False) -> None:
    """Show past failovers and switchovers, with their reasons.

    TL is the timeline that ended, and LSN (in bytes) is where. Both are 0 for the first primary,
    whose row `patronictl` omits.

    If a primary was replaced for its silence and has come back, a line below the table says how
    long it was gone.
    """
    statuses = poll_agents_or_fail(target)
    answering = {name: at for name, at in target.agents.items() if statuses.by_node.get(name)}
    stalls = asyncio.run(fetch_stalls(answering, target.tls)) if _has_silence(statuses) else None
    print_history(target.scope, statuses, form, stalls, only_changes=only_changes)


def print_history(
    scope: str,
    statuses: Statuses,
    form: str,
    stalls: Mapping[str, Summary] | None = None,
    *,
    only_changes: bool = False,
) -> None:
    """Print the changes of primary. `stalls` has the agents' records, by their names. With
    `only_changes`, the first primary has no row."""
    entries = (statuses.best or {}).get("history") or ()
    rows = [_row(entry) for entry in entries if entry.get("ended_timeline") or not only_changes]
    register = statuses.decode_register() if stalls else None
    came_back = returns(register.terms, stalls) if register and stalls else {}
    if form == "pretty":
        print_table(f"Cluster: {scope}", COLUMNS, rows)
        for term, one in came_back.items():
            click.echo(
                f"Failover to term {term}: {one.member} was gone for {one.seconds:.1f} s, "
                f"{_CAME_BACK[one.how]}."
            )
    elif form == "tsv":
        print_rows(form, COLUMNS, rows)
    else:
        documents = {term: asdict(one) for term, one in came_back.items()}
        rows = [{**row, OLD_LEADER: documents.get(row["Term"])} for row in rows]
        print_rows(form, (*COLUMNS, OLD_LEADER), rows)


def _has_silence(statuses: Statuses) -> bool:
    stored = (statuses.best or {}).get("register") or {}
    return any(term.get("after_silence") for term in stored.get("terms", ()))


def _row(entry: HistoryEntry) -> dict[str, Any]:
    at = entry.get("at")
    when = time.strftime("%Y-%m-%dT%H:%M:%S%z", time.localtime(at)) if at else ""
    return {
        "TL": entry.get("ended_timeline"),
        "LSN": entry.get("ended_lsn"),
        "Reason": entry.get("why"),
        "Timestamp": when,
        "New Leader": entry.get("member"),
        "Term": entry.get("term"),
    }
