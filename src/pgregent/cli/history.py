"""`pgregent history`: changes of the primary, periods without writes, and other changes."""

import asyncio
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import FORMATS, format_option, print_rows, print_table
from pgregent.cli.target import cluster_argument, target_options
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.events import Event
from pgregent.common.messages.status import HistoryEntry
from pgregent.member.history.decisions.entries import Entry, entries
from pgregent.member.stalls.decisions.absences import REBOOTED, RESTARTED, RESUMED, returns
from pgregent.member.stalls.decisions.record import Summary
from pgregent.operations.client.events import fetch_events, fetch_stalls
from pgregent.operations.client.output import warn
from pgregent.operations.client.target import Target, poll_agents_or_fail

COLUMNS = ("TL", "LSN", "Reason", "Timestamp", "New Leader", "Term")
OLD_LEADER = "Old Leader Gone"
"""An optional key in JSON and YAML. It is no column, because scripts count those."""
RECORD_COLUMNS = ("Timestamp", "Event", "Member", "Write Downtime", "Reason")
RECORD_KEYS = (*RECORD_COLUMNS, "Min Seconds", "Max Seconds", "Cause", "Term", "Keys")
_CAME_BACK = {
    RESUMED: "and then the same agent resumed, so it was only frozen or cut off",
    REBOOTED: "and came back after a reboot of its host",
    RESTARTED: "and came back with a restarted agent",
}


@click.command(
    "history",
    cls=Command,
    examples={
        "Show when and why the primary changed.": "pgregent history",
        "Print the periods without writes, and the changes, as JSON.": (
            "pgregent history --record --format json"
        ),
    },
)
@target_options
@cluster_argument
@format_option(*FORMATS)
@click.option(
    "--record",
    "only_record",
    is_flag=True,
    help="Show only the second table: write downtime, pauses and changes of the configuration.",
)
def command(target: Target, form: str, only_record: bool, *, only_changes: bool = False) -> None:
    """Show past failovers, write downtime, pauses and changes.

    The first table has each change of the primary. TL is the timeline that ended, and LSN (in
    bytes) is where. Both are 0 for the first primary, whose row `patronictl` omits. If a primary
    was replaced for its silence and has come back, a line below says how long it was gone.

    The second table has each period without writes, at the time of its end, and each pause and
    change of the configuration. Where the agents cannot know a period's length, it has bounds.
    The other formats have only the first table, or with --record only the second.
    """
    statuses = poll_agents_or_fail(target)
    answering = {name: at for name, at in target.agents.items() if statuses.by_node.get(name)}
    if not only_record:
        is_needed = _has_silence(statuses)
        stalls = asyncio.run(fetch_stalls(answering, target.tls)) if is_needed else None
        print_history(target.scope, statuses, form, stalls, only_changes=only_changes)
    if only_record or (form == "pretty" and not only_changes):
        _print_record(statuses, asyncio.run(fetch_events(answering, target.tls)), form)


def _print_record(statuses: Statuses, events: Sequence[Event], form: str) -> None:
    found = entries(statuses.judged.history, events)
    rows = [_record_row(entry) for entry in reversed(found)]
    if form != "pretty":
        print_rows(form, RECORD_KEYS, rows)
    elif rows:
        print_table("Write downtime and changes", RECORD_COLUMNS, rows)
    else:
        click.echo("No write downtime, pause or change of the configuration is recorded.")
    for name in statuses.unreachable:
        warn(f"warning: {name} does not answer, so what it has recorded as the primary is missing")


def _record_row(entry: Entry) -> dict[str, Any]:
    length = entry.length
    return {
        "Timestamp": _timestamp(entry.at),
        "Event": entry.kind,
        "Member": entry.member,
        "Write Downtime": str(length) if length else "unknown" if entry.previous else "",
        "Reason": entry.why,
        "Min Seconds": length.min_ms / 1000 if length else None,
        "Max Seconds": length.max_ms / 1000 if length else None,
        "Cause": entry.cause,
        "Term": entry.term,
        "Keys": ",".join(entry.keys),
    }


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
    terms = statuses.judged.history
    rows = [_row(entry) for entry in terms if entry.ended_timeline or not only_changes]
    register = statuses.register if stalls else None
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
    register = statuses.register
    return register is not None and any(term.after_silence for term in register.terms)


def _timestamp(at: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S%z", time.localtime(at)) if at else ""


def _row(entry: HistoryEntry) -> dict[str, Any]:
    return {
        "TL": entry.ended_timeline,
        "LSN": entry.ended_lsn,
        "Reason": entry.why,
        "Timestamp": _timestamp(entry.at),
        "New Leader": entry.member,
        "Term": entry.term,
    }
