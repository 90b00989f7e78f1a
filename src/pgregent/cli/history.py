"""`pgregent history`: which member became the primary, when, and why."""

import time

import click

from pgregent.api.client import Statuses
from pgregent.cli.options import FORMATS, format_option, print_rows, print_table
from pgregent.cli.target import cluster_argument, target_options
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.messages.status import HistoryEntry

COLUMNS = ("TL", "LSN", "Reason", "Timestamp", "New Leader", "Term")


@click.command("history")
@target_options
@cluster_argument
@format_option(*FORMATS)
def command(target: Target, form: str) -> None:
    """Show past failovers and switchovers, with their reasons.

    TL is the timeline that ended, and LSN (in bytes) is where. Both are 0 for the first primary.
    """
    print_history(target.scope, poll_agents_or_fail(target), form)


def print_history(scope: str, statuses: Statuses, form: str) -> None:
    rows = [_row(entry) for entry in (statuses.best or {}).get("history") or ()]
    if form == "pretty":
        print_table(f"Cluster: {scope}", COLUMNS, rows)
    else:
        print_rows(form, COLUMNS, rows)


def _row(entry: HistoryEntry) -> dict[str, object]:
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
