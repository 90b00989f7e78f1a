"""`pgregent ps`: the cluster's processes."""

import asyncio
from dataclasses import asdict

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import dir_option, format_option, print_json, print_table
from pgregent.common.adapters.processes import descendants
from pgregent.common.client.statuses import fetch_statuses
from pgregent.core.errors import Unavailable
from pgregent.operations.client import cluster_processes as processes
from pgregent.operations.client.cluster_dir import ClusterDir, open_cluster, resolve_dir
from pgregent.postgres.system.postmaster import postmaster_of


@click.command(
    "ps",
    cls=Command,
    examples={
        "Show all processes as a table.": "pgregent ps --format pretty",
        "Print the process IDs of the primary's PostgreSQL.": "pgregent ps -q primary",
    },
)
@dir_option
@format_option("json", "pretty", default="json")
@click.option(
    "-q",
    "quiet",
    metavar="primary|NAME",
    help="Print only the process IDs of this member's PostgreSQL, or of the primary's, as "
    "for `kill -9 $(…)`.",
)
def command(directory: str | None, form: str, quiet: str | None) -> None:
    """Show the process IDs of a cluster run by `up`.

    Lists the agents, guards, postmasters, the entry point, `up`, and any pooler with its watcher.
    `null` means not running.
    """
    cluster = open_cluster(resolve_dir(None, directory))
    if quiet is not None:
        click.echo(" ".join(str(pid) for pid in _postgres_pids(cluster, quiet)))
        return
    members = {n.name: asdict(processes.member_processes(cluster, n.name)) for n in cluster.nodes}
    gate = processes.gate_pid(cluster)
    up = processes.up_pid(cluster)
    others = {
        "gate": gate,
        **(processes.pooler_pids(cluster) if cluster.pooler_port else {}),
        "up": up,
    }
    if form == "json":
        print_json({"members": members, **others})
        return
    rows = [{"Process": name, **_titled(pids)} for name, pids in members.items()]
    print_table(cluster.scope, ["Process", "Agent", "Guard", "Postmaster"], rows)
    click.echo(", ".join(f"{name} {pid or 'is not running'}" for name, pid in others.items()))


def _titled(pids: dict[str, int | None]) -> dict[str, int | str]:
    return {key.title(): pid or "-" for key, pid in pids.items()}


def _postgres_pids(cluster: ClusterDir, which: str) -> list[int]:
    if which == "primary":
        statuses = asyncio.run(fetch_statuses(cluster.agents))
        if statuses.primary is None:
            best = statuses.best
            why = best.why if best else "no agent answers; is `pgregent up` running?"
            raise Unavailable(f"cluster {cluster.scope}", f"there is no primary: {why}")
        which = statuses.primary
    postmaster = postmaster_of(cluster.data_dir(cluster.node(which).name))
    if postmaster is None:
        raise Unavailable("postgres", f"PostgreSQL of {which} is not running")
    return [postmaster, *descendants(postmaster)]
