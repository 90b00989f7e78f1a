"""`patronictl remove CLUSTER`: delete a cluster's keys in the DCS, and nothing else.

To the agents, this is a DCS that has lost its data (core/cluster/lost_register.py). They restore
the register from their copies, now or at their next start, and no member with a copy creates a new
cluster.
"""

import asyncio
import os

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import FORMATS, format_option
from pgregent.cli.patroni_names.members import print_members
from pgregent.common.client.statuses import Statuses
from pgregent.core.errors import Refused
from pgregent.member.agent.open_dcs import keys
from pgregent.member.config.client import load_client
from pgregent.member.config.schema import AgentConfig
from pgregent.operations.client.target import Source, opened_dcs, poll_agents, target_from

_AWARE = "Yes I am aware"


@click.command(
    "remove",
    cls=Command,
    examples={"Delete the keys of the cluster main.": "patronictl remove main"},
)
@click.argument("cluster", help="The name of the cluster whose keys are deleted.")
@format_option(*FORMATS)
@click.pass_obj
def command(source: Source, cluster: str, form: str) -> None:
    """Delete the keys of CLUSTER in the DCS. No data is deleted, and no server is stopped.

    Agents that run, or start later, restore the keys from DATA_DIR.pgregent. To create a new
    cluster, stop them first, and delete that directory on each host together with the data.
    """
    config = load_client(source.path, os.environ, cluster, source.dcs_url).config
    leader = asyncio.run(_read_leader(config))
    target = target_from(source, cluster, reads_dcs=True)
    statuses = poll_agents(target)
    print_members(target, statuses, form)
    check_recreatable(statuses)
    if click.prompt("Please confirm the cluster name to remove") != cluster:
        raise Refused("Cluster names specified do not match")
    warning = f"You are about to remove all information in DCS for {cluster}"
    if click.prompt(f'{warning}, please type: "{_AWARE}"') != _AWARE:
        raise Refused(f'You did not exactly type "{_AWARE}"')
    if (statuses.best and statuses.best.serving) or statuses.standby_leader:
        leader = statuses.leader
    question = "This cluster currently is healthy. Please specify the leader name to continue"
    if leader and click.prompt(question) != leader:
        raise Refused("You did not specify the current leader of the cluster")
    statuses = poll_agents(target)
    check_recreatable(statuses)
    asyncio.run(_delete_keys(config))
    running = ", ".join(name for name, status in statuses.by_node.items() if status)
    click.echo(
        f"the agents of {running} are running, and write the keys again"
        if running
        else "agents restore the keys when they start: for a new cluster, also delete "
        "DATA_DIR.pgregent on each host",
        err=True,
    )


def check_recreatable(statuses: Statuses) -> None:
    """Raise Refused if running agents could not restore the register without an operator."""
    if statuses.primary in statuses.unreachable:
        raise Refused(
            f"nothing was removed: the agent of primary {statuses.primary} does not respond, and "
            "the others could not replace it afterwards; start it, or stop all agents"
        )
    for name, status in statuses.by_node.items():
        if status and (
            status.switchover
            or (status.register and status.register.electing)
            or (status.upgrade and status.upgrade.pending)
        ):
            raise Refused(
                f"nothing was removed: {name} takes part in an election, a switchover or an "
                "upgrade; wait for its end, or stop the agents"
            )


async def _read_leader(config: AgentConfig) -> str | None:
    """Return the value of Patroni's key `leader`: its holder may be unreachable from here."""
    key = f"{config.namespace}/{config.scope}/leader"
    async with opened_dcs(config) as dcs:
        entry = (await dcs.read(key)).get(key)
    return entry.value.decode(errors="replace") if entry is not None else None


async def _delete_keys(config: AgentConfig) -> None:
    """Delete the register first: beside it, a missing key means that its member was removed."""
    base = f"{config.namespace}/{config.scope}"
    register = keys(config).register
    async with opened_dcs(config) as dcs:
        found = [key for key in await dcs.read(base) if key.startswith(f"{base}/")]
        for key in sorted(found, key=lambda key: (key != register, -len(key))):
            await dcs.remove(key)
