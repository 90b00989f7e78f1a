"""`patronictl list`: exactly Patroni's columns and roles, because scripts search this output."""

import asyncio
import os
import time
from typing import Any, cast

import click
import yaml

from pgregent.cli.help_text import Command
from pgregent.cli.list import format_scheduled_restart, format_scheduled_switchover, patroni_columns
from pgregent.cli.options import FORMATS, format_option, watch_options
from pgregent.cli.patroni_names.output import print_documents, print_separated, print_table
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.patroni import ClusterDocument, ClusterMember
from pgregent.core.errors import Unavailable
from pgregent.member.config.client import load_client
from pgregent.member.config.schema import AgentConfig
from pgregent.operations.client.target import Source, Target, opened_dcs, poll_agents, target_from

_RIGHT = ("TL", "Receive LSN", "Replay LSN", "Lag")
_PORT = 5432


@click.command(
    "list", cls=Command, examples={"List the members of the cluster main.": "patronictl list main"}
)
@click.argument(
    "clusters",
    nargs=-1,
    metavar="[CLUSTER]...",
    help="The clusters to list [default: the `scope` of the configuration file].",
)
@click.option("-e", "--extended", is_flag=True, help="Also show columns that are empty.")
@click.option("-t", "--timestamp", is_flag=True, help="Print the time first.")
@format_option(*FORMATS)
@watch_options
@click.pass_obj
def command(
    source: Source,
    clusters: tuple[str, ...],
    *,
    extended: bool,
    timestamp: bool,
    form: str,
    every: float | None,
) -> None:
    """List the members. Exit code 1 if no agent answers, unless the DCS shows that none runs."""
    while True:
        if timestamp:
            click.echo(time.strftime("%Y-%m-%d %H:%M:%S"))
        failed = False
        for cluster in clusters or (None,):
            target = target_from(source, cluster)
            statuses = poll_agents(target)
            print_members(target, statuses, form, extended)
            if target.agents and statuses.best is None:
                click.echo(f"{target.scope}: {target.no_answer_message}", err=True)
                failed = failed or _may_agents_run(source, cluster)
        if every is None:
            raise SystemExit(int(failed))
        time.sleep(every)
        click.clear()


def _may_agents_run(source: Source, cluster: str | None) -> bool:
    """False if the DCS has none of Patroni's member keys, which end with their agents."""
    config = load_client(source.path, os.environ, cluster, source.dcs_url).config
    if config.local is not None or config.kubernetes is not None:
        return True  # These have no such keys.
    try:
        return asyncio.run(_has_member_keys(config))
    except Unavailable:
        return True


async def _has_member_keys(config: AgentConfig) -> bool:
    async with opened_dcs(config) as dcs:
        prefix = f"{config.namespace}/{config.scope}/members"
        return any(key.startswith(f"{prefix}/") for key in await dcs.read(prefix))


def print_members(target: Target, statuses: Statuses, form: str, extended: bool = False) -> None:
    """Print the members as the best informed agent sees them; none if no agent answers."""
    agent = statuses.best_name
    cluster = ClusterDocument(members=[], scope=target.scope)
    if agent:
        cluster = cast(ClusterDocument, target.call(agent, "GET", "/cluster").document)
    members = cluster.get("members", ())
    hosts = {member["host"] for member in members}
    with_port = len(hosts) < len(members) or any(member["port"] != _PORT for member in members)
    rows = [_row(target.scope, member, with_port) for member in members]
    columns = patroni_columns(rows, extended)
    if form not in ("pretty", "tsv"):
        print_documents(form, [{c: row[c] for c in columns if row[c] != ""} for row in rows])
        return
    for row in rows:
        tags = row["Tags"]
        row["Tags"] = tags and yaml.safe_dump(tags, default_flow_style=True, width=1000).strip()
    if form == "tsv":
        print_separated(columns, [[row[c] for c in columns] for row in rows])
        return
    system_id = statuses.register.system_id if statuses.register else ""
    state = system_id or ("uninitialized" if agent or not target.agents else "?")
    headers = ["Lag" if column.endswith(" Lag") else column for column in columns[1:]]
    cells = [[row[c] for c in columns[1:]] for row in rows]
    print_table(headers, cells, f" Cluster: {target.scope} ({state}) ", _RIGHT)
    if cluster.get("pause"):
        click.echo(" Maintenance mode: on")
    if switchover := cluster.get("scheduled_switchover"):
        click.echo(f" {format_scheduled_switchover(switchover)}")


def _row(scope: str, member: ClusterMember, with_port: bool) -> dict[str, Any]:
    reasons = member.get("pending_restart_reason", {}).items()
    return {
        "Cluster": scope,
        "Member": member["name"],
        "Host": f"{member['host']}:{member['port']}" if with_port else member["host"],
        "Role": member["role"].replace("_", " ").title(),
        "State": member["state"],
        "TL": member.get("timeline", ""),
        "Receive LSN": member.get("receive_lsn", ""),
        "Receive Lag": _megabytes(member.get("receive_lag")),
        "Replay LSN": member.get("replay_lsn", ""),
        "Replay Lag": _megabytes(member.get("replay_lag")),
        "Pending restart": "*" if member.get("pending_restart") else "",
        "Pending restart reason": "\n".join(
            f"{name}: {values['old_value']}->{values['new_value']}" for name, values in reasons
        ),
        "Scheduled restart": format_scheduled_restart(member.get("scheduled_restart")),
        "Tags": member.get("tags", ""),
    }


def _megabytes(lag: object) -> int | str:
    return round(lag / 1024 / 1024) if isinstance(lag, int) else ""
