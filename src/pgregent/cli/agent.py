"""`pgregent agent`, and `agent-restart` for an agent that `up` supervises."""

import asyncio
import gc
import os
import signal
from pathlib import Path

import click

from pgregent import __version__
from pgregent.cli.help_text import Command
from pgregent.cli.options import dir_option
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.attempts import attempts
from pgregent.core.errors import Refused, Unavailable
lazy from pgregent.common.client.statuses import fetch_statuses
lazy from pgregent.daemon.container_init import fork_agents
lazy from pgregent.member.agent import memory
lazy from pgregent.member.config.environment import forget_secrets
lazy from pgregent.member.config.load import load
lazy from pgregent.member.config.lockfile import lock_holder
lazy from pgregent.operations.client import cluster_processes as processes
lazy from pgregent.operations.client.cluster_dir import open_cluster, resolve_dir
lazy from pgregent.operations.client.replacement import check_replacement
lazy from pgregent.operations.client.target import Source, target_from

_TIMEOUT_S = 45.0


@click.command(
    "agent",
    cls=Command,
    examples={
        "Run this host's agent.": "pgregent agent /etc/pgregent/agent.yml",
        "Check that this release can replace the running agent.": (
            "pgregent agent --check /etc/pgregent/agent.yml"
        ),
    },
)
@click.argument(
    "config",
    metavar="[CONFIG]",
    required=False,
    help="The agent's configuration file, or a directory of such files.",
)
@click.option(
    "--check",
    is_flag=True,
    help="Start nothing; only check that this release can replace the member's running agent.",
)
def agent(config: str | None, check: bool) -> None:
    """Run the agent of one PostgreSQL server in the foreground.

    CONFIG is a YAML file in Patroni's format, or a directory whose *.yml and *.yaml files are
    merged in alphabetical order. Environment variables (PGREGENT_…, PATRONI_…) override it.

    SIGHUP reloads the configuration. SIGTERM stops PostgreSQL and the agent; a primary switches
    over first. SIGINT stops both without a switchover: use it to stop the entire cluster. SIGUSR1
    stops only the agent; PostgreSQL keeps running until the next agent takes it over. As
    process 1 of a container, the command starts that next agent itself.
    """
    path = Path(config).absolute() if config else None
    if check:
        _check_replacement(path)
        click.echo(f"pgregent {__version__} can replace this member's agent")
        return
    if os.getpid() == 1:
        fork_agents()
    gc.disable()
    environ = dict(os.environ)
    loaded = load(path, environ)
    forget_secrets(os.environ)
    memory.share_one_heap()
    # Not lazily: the next line has to follow the import.
    from pgregent.daemon.main import run_agent  # noqa: PLC0415

    memory.collect_garbage_early()
    raise SystemExit(run_agent(loaded, lambda: load(path, environ)))


def _check_replacement(path: Path | None) -> None:
    """Raise Refused if this release rejects the member's configuration, or cannot run beside the
    cluster's agents or the member's guard."""
    state_dir = load(path, os.environ).config.state_dir
    for name in check_replacement(target_from(Source(path), None), state_dir):
        click.echo(f"note: the agent of {name} does not answer, so its release was not checked")


@click.command(
    "agent-restart",
    cls=Command,
    examples={
        "Restart n2's agent, while its PostgreSQL keeps running.": "pgregent agent-restart n2"
    },
)
@click.argument("name", help="The member whose agent restarts, such as n2.")
@dir_option
def agent_restart(name: str, directory: str | None) -> None:
    """Restart the agent of member NAME in a cluster run by `up`.

    Use it after upgrading pgregent. PostgreSQL keeps running, and sessions continue. If the agent's
    configuration file has an error, or an agent or the member's guard is too old for this release,
    the command fails and the agent is not restarted.
    """
    cluster = open_cluster(resolve_dir(None, directory))
    node = cluster.node(name)
    if processes.up_pid(cluster) is None:
        raise Refused(f"cannot restart the agent: `pgregent up` is not running for {cluster.path}")
    before = lock_holder(cluster.agent_lock(node.name))
    if before is None:
        raise Refused(f"the agent of {name} is not running")
    _check_replacement(cluster.agent_file(name))
    os.kill(before, signal.SIGUSR1)
    agents = {name: cluster.agents[name]}
    for _ in attempts(time_limit(_TIMEOUT_S), every=0.1):
        after = lock_holder(cluster.agent_lock(name))
        if after not in (None, before) and not asyncio.run(fetch_statuses(agents)).unreachable:
            click.echo(f"agent {name} restarted: process {after} replaced process {before}")
            return
    raise Unavailable(
        f"agent {name}",
        f"the restarted agent did not answer within {time_limit(_TIMEOUT_S):g} s; see "
        f"{cluster.log_dir(name) / 'agent.log'}",
    )
