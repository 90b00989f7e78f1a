"""`pgregent top`: a live, full-screen view of the cluster."""

import asyncio
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress

import click
from rich import box
from rich.console import Console, Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from pgregent.cli.help_text import Command
from pgregent.cli.list import member_rows
from pgregent.cli.target import target_options
from pgregent.cli.terminal import as_printed
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.events import Event
from pgregent.member.health.live import SILENT
from pgregent.member.history.decisions.entries import length_of
from pgregent.member.history.decisions.stop import DESCRIPTIONS, Cause
from pgregent.operations.client.events import fetch_events
from pgregent.operations.client.health import fact_lines, headline, health_of, newest_checks
from pgregent.operations.client.members import verdict_lines
from pgregent.operations.client.target import Target, poll_agents

_EVERY_S = 0.5
_DOWNTIMES_SHOWN = 3
_EVENTS_SHOWN = 50
_CLUSTER_WIDE_EVENTS = ("suspect", "election", "register")
"""Events that every member reports."""
_BAR = 40
_COLOURS = ("red", "yellow", "blue", "cyan", "magenta", "green", "white")
_LEVEL_COLOURS = {"critical": "red", "warning": "yellow", "planned": "blue", "ok": "green"}
_MEMBERS = ("Member", "Role", "State", "TL", "Replay Lag", "Version", "Why")


@click.command(
    "top",
    cls=Command,
    examples={"Watch the cluster, for example during a switchover.": "pgregent top"},
)
@target_options
def command(target: Target) -> None:
    """Show a live view of members, failovers and events.

    Press Ctrl-C to quit. If the output is a pipe or a file, the view is printed once.
    """
    console = Console(highlight=False, markup=False, emoji=False)
    if not console.is_terminal:
        console.print(_page(target))
        return
    with (
        suppress(KeyboardInterrupt),
        Live(console=console, screen=True, auto_refresh=False) as live,
    ):
        while True:
            live.update(_page(target), refresh=True)
            time.sleep(_EVERY_S)


def _page(target: Target) -> Group:
    statuses = poll_agents(target, renew=True)
    events = asyncio.run(fetch_events(target.agents, target.tls))
    return Group(
        *_head(target, statuses),
        _members(target, statuses),
        *(line for outage in _downtimes(events) for line in _downtime_bar(outage)),
        *map(_event, _without_duplicates(events)[:_EVENTS_SHOWN]),
    )


def _head(target: Target, statuses: Statuses) -> Iterator[Text]:
    """Yield the verdict. It has its time, by which a view that has stopped is recognized."""
    title = f"{target.scope} at {time.strftime('%H:%M:%S')}"
    if statuses.best is None:
        yield Text(f"{title}: {target.no_answer_message}", style="bold red")
        return
    health = health_of(statuses)
    colour = _LEVEL_COLOURS.get(health["level"], "")
    yield Text(_printable(f"{title}: {headline(health)}"), style=f"bold {colour}")
    for level, line in fact_lines(health, newest_checks(statuses)):
        yield Text(_printable(line), style=_LEVEL_COLOURS.get(level, ""))
    for sentence in verdict_lines(statuses):
        yield Text(_printable(sentence))


def _members(target: Target, statuses: Statuses) -> Table:
    table = Table(box=box.SIMPLE_HEAD, expand=True)
    for column in _MEMBERS:
        table.add_column(column, no_wrap=column != "Why", ratio=1 if column == "Why" else None)
    facts = health_of(statuses)["facts"] if statuses.best else []
    levels = {name: fact["level"] for fact in reversed(facts) for name in fact["members"]}
    for row in member_rows(target, statuses):
        is_up = row["State"] in ("running", "streaming")
        colour = _LEVEL_COLOURS.get(levels.get(row["Member"], "ok" if is_up else "critical"), "")
        if row["State"] == SILENT:  # Its last heartbeat is not the present.
            row |= {"TL": None, "Replay Lag": None}
        cells = ("" if row[column] is None else _printable(str(row[column])) for column in _MEMBERS)
        table.add_row(*(Text(cell) for cell in cells), style=colour)
    return table


def _downtimes(events: Sequence[Event]) -> Sequence[Event]:
    """Return the latest events that ended a write downtime, newest first."""
    return [event for event in events if length_of(event)][:_DOWNTIMES_SHOWN]


def _without_duplicates(events: Sequence[Event]) -> Sequence[Event]:
    """Return the events, keeping only one of those that every member reports."""
    seen = set[tuple[str, str, int]]()
    found: list[Event] = []
    for event in events:
        key = (event["event"], event["why"], event["term"])
        if event["event"] not in _CLUSTER_WIDE_EVENTS or key not in seen:
            found.append(event)
        seen.add(key)
    return found


def _downtime_bar(downtime: Event) -> Iterator[Text]:
    """Yield a write downtime as a bar with one colour per phase, and a legend in milliseconds."""
    total = downtime.get("outage_ms", 0)
    parts = downtime.get("parts_ms") or {}
    why = DESCRIPTIONS.get(downtime.get("cause", ""), DESCRIPTIONS[Cause.OTHER])
    end = f"then {downtime['member']} accepted writes"
    head = f"{_clock(downtime)}  write downtime {length_of(downtime)}: {why}; {end}"
    yield Text(head, style="bold")
    bar = Text("          ")
    legend = Text("          ")
    done = 0
    for (name, took), colour in zip(parts.items(), _COLOURS, strict=False):
        before = done
        done += took
        bar.append("█" * (done * _BAR // total - before * _BAR // total), style=colour)
        legend.append(f"{_printable(name)} {took}  ", style=colour)
    yield from (bar, legend, Text()) if parts else (Text(),)


def _event(event: Event) -> Text:
    kind = _printable(event["event"]).replace("_", " ")
    text = Text(f"{_clock(event)}  {event['member']:<8}  ", no_wrap=True, overflow="ellipsis")
    return text.append(f"{kind:<16}", style="cyan").append(_printable(event["why"]))


def _clock(event: Event) -> str:
    return time.strftime("%H:%M:%S", time.localtime(event["ts"]))


def _printable(text: str) -> str:
    """Replace terminal control characters: the text may quote PostgreSQL's messages."""
    return "".join(c if c.isprintable() else " " for c in as_printed(text))
