"""`pgregent list` and `topology`: the members, in patronictl's columns plus our own."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import FORMATS, format_option, print_rows, print_table, watch_options
from pgregent.cli.target import cluster_argument, target_options
from pgregent.common.client.client import TIMEOUT_S
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.patroni import ScheduledRestartDocument, ScheduledSwitchoverDocument
from pgregent.common.messages.status import MemberStatus
from pgregent.operations.client.cluster_dir import HOST
from pgregent.operations.client.health import fact_lines, headline, health_of, newest_checks
from pgregent.operations.client.members import age_note, verdict_lines
from pgregent.operations.client.target import Target, check_dcs, poll_agents

Rows = Sequence[dict[str, Any]]

_COLUMNS = (
    "Cluster",
    "Member",
    "Host",
    "Role",
    "State",
    "TL",
    "Receive LSN",
    "Receive Lag",
    "Replay LSN",
    "Replay Lag",
)
_OPTIONAL_COLUMNS = ("Pending restart", "Pending restart reason", "Scheduled restart", "Tags")
NO_ANSWER = "its agent does not answer"


@click.command(
    "list",
    cls=Command,
    examples={
        "List the members.": "pgregent list",
        "Refresh the table every five seconds.": "pgregent list --watch 5s",
        "Print JSON for a script, from a machine outside the cluster.": (
            "pgregent list -c db1.yml --format json"
        ),
    },
)
@target_options
@cluster_argument
@click.option("-e", "--extended", is_flag=True, help="Also show columns that are empty.")
@click.option(
    "-t",
    "--timestamp",
    is_flag=True,
    help="Print the time above the table, as for a log of --watch. Only the format `pretty` "
    "has it.",
)
@format_option(*FORMATS)
@watch_options
def list_members(
    target: Target, *, extended: bool, timestamp: bool, form: str, every: float | None
) -> None:
    """List the members with their role, state, lag and version.

    Lag is in MB. Version is the pgregent version of the member's agent, and is empty if the agent
    does not answer. Site is shown if any member has one. Below the table, one line explains the
    state of each member, and the cluster's verdict follows. The formats json, yaml and tsv use
    patronictl's keys and units. Exit code 1 if no agent answers.
    """

    def show(statuses: Statuses) -> None:
        if timestamp and form == "pretty":
            click.echo(time.strftime("%Y-%m-%d %H:%M:%S%z"))
        _print(target, statuses, form, extended)

    _watch(target, every, show, renew=form == "pretty")


def _watch(
    target: Target, every: float | None, show: Callable[[Statuses], None], *, renew: bool = False
) -> None:
    """Call `show` every `every` seconds, or once: then exit with code 1 if no agent answers."""
    while True:
        show(statuses := poll_agents(target, renew=renew))
        if statuses.best is None:
            click.echo(target.no_answer_message, err=True)
        if every is None:
            raise SystemExit(int(statuses.best is None))
        time.sleep(every)
        click.clear()


def _print(target: Target, statuses: Statuses, form: str, extended: bool) -> None:
    rows = member_rows(target, statuses)
    if form != "pretty":
        print_rows(form, columns_of(rows, extended), rows)
        return
    _print_members(target, rows, extended)
    for row in rows:
        click.echo(f"{row['Member']}: {row['Why']}{age_note(statuses, row['Member'])}")
    for name, why in expired_members(statuses).items():
        click.echo(f"{name} is missing: {why}")
    if (best := statuses.best) is None:
        return
    if best.paused:
        click.echo("Maintenance mode: on")
    if switchover := best.scheduled_switchover:
        click.echo(format_scheduled_switchover(switchover))
    _print_health(check_dcs(target, statuses, TIMEOUT_S))


def _print_health(statuses: Statuses) -> None:
    health = health_of(statuses)
    click.echo(headline(health))
    for _, line in fact_lines(health, newest_checks(statuses)):
        click.echo(line)
    for line in verdict_lines(statuses):
        click.echo(line)


def _print_members(target: Target, rows: Rows, extended: bool = False) -> None:
    columns = [c for c in columns_of(rows, extended) if c not in ("Cluster", "Why")]
    print_table(f"Cluster: {target.scope}", columns, rows)


def columns_of(rows: Rows, extended: bool = False) -> Sequence[str]:
    """Return the columns to show. New ones go last, because scripts read them by position."""
    site = ["Site"] if any(row["Site"] for row in rows) else []
    return (*patroni_columns(rows, extended), "Why", "Version", *site)


def patroni_columns(rows: Rows, extended: bool) -> list[str]:
    some = (c for c in _OPTIONAL_COLUMNS if extended or any(row[c] for row in rows))
    return [*_COLUMNS, *some]


def member_rows(target: Target, statuses: Statuses) -> list[dict[str, Any]]:
    """Return one row per member, whether or not its agent answers."""
    known = {m.name for m in statuses.members}
    expired = expired_members(statuses)
    names = sorted({*target.agents, *known} - expired.keys())
    return [_row(target, statuses, name) for name in names]


def expired_members(statuses: Statuses) -> dict[str, str]:
    """Return the members that have not reported for `ttl`, each with the effect of its absence. The
    table omits them, as Patroni's tools do."""
    expired: Mapping[str, str] = statuses.best.forgotten if statuses.best else {}
    return {name: why for name, why in expired.items() if statuses.by_node.get(name) is None}


def _row(target: Target, statuses: Statuses, name: str) -> dict[str, Any]:
    member = statuses.member(name)
    # Only the member's own agent knows its version, its tags and its pending restart.
    own = statuses.by_node.get(name)
    pending: Mapping[str, Sequence[str]] = own.pending_restart if own else {}
    why = member.why if member else ""
    if name in statuses.unreachable:
        is_heard = member is not None and member.state != "not answering"
        why = f"{NO_ANSWER}; {why}" if why and is_heard else NO_ANSWER
    return {
        "Cluster": target.scope,
        "Member": name,
        "Host": _server_address(target, name, member),
        "Role": member.role.replace("_", " ").title() if member else "",
        "State": member.state if member else "unknown",
        "TL": member and member.timeline,
        "Receive LSN": member and member.receive_lsn,
        "Receive Lag": member and _megabytes(member.receive_lag),
        "Replay LSN": member and member.replay_lsn,
        "Replay Lag": member and _megabytes(member.replay_lag),
        "Pending restart": "*" if pending else "",
        "Pending restart reason": "\n".join(f"{k}: {v[0]}->{v[1]}" for k, v in pending.items()),
        "Scheduled restart": format_scheduled_restart(own.scheduled_restart) if own else "",
        "Tags": (own and own.tags) or "",
        "Why": why,
        "Version": own.version if own else "",
        "Site": (member and member.site) or "",
    }


def format_scheduled_switchover(switchover: ScheduledSwitchoverDocument) -> str:
    details = (f"{key:>24}: {name}" for key, name in switchover.items() if key != "at")
    return "\n".join((f"Switchover scheduled at: {switchover['at']}", *details))


def format_scheduled_restart(restart: ScheduledRestartDocument | None) -> str:
    if restart is None:
        return ""
    below = restart.get("postgres_version")
    return f"{restart.get('schedule', '')}{f' if version < {below}' if below else ''}"


def _server_address(target: Target, name: str, member: MemberStatus | None) -> str:
    if member and member.host:
        return f"{member.host}:{member.port}"
    return f"{HOST}:{target.directory.node(name).port}" if target.directory else ""


def _megabytes(lag: object) -> int | None:
    return round(lag / 1024 / 1024) if isinstance(lag, int) else None


@click.command(
    "topology",
    cls=Command,
    examples={"Show which member replicates from which.": "pgregent topology"},
)
@target_options
@cluster_argument
@watch_options
def topology(target: Target, every: float | None) -> None:
    """Show the replication topology as a tree.

    Each standby is shown below its upstream. Until there is a primary, the members are shown as a
    flat list. Exit code 1 if no agent answers.
    """
    _watch(target, every, lambda statuses: _show_tree(target, statuses))


def _show_tree(target: Target, statuses: Statuses) -> None:
    rows = member_rows(target, statuses)
    if (root := statuses.leader) is not None:
        upstreams = {m.name: m.upstream for m in statuses.members}
        rows = [
            {**row, "Member": f"{'  ' * (depth - 1)}+ {row['Member']}" if depth else row["Member"]}
            for depth, row in _walk_tree(root, {row["Member"]: row for row in rows}, upstreams)
        ]
    _print_members(target, rows)


def _walk_tree(
    root: str, rows: dict[str, dict[str, Any]], upstreams: Mapping[str, str | None], depth: int = 0
) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yield the rows of `root` and of all members downstream of it, with their depths, and remove
    them from `rows`. Members without an upstream are placed directly below the top."""
    if root in rows:
        yield depth, rows.pop(root)
    for name in [*rows]:
        if name in rows and upstreams.get(name) == root:
            yield from _walk_tree(name, rows, upstreams, depth + 1)
    if not depth:
        yield from ((1, row) for row in rows.values())
