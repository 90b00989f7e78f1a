"""`pgregent agent`, and `agent-restart` for an agent that `up` runs."""

import asyncio
import gc
import os
import signal
import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from pgregent.cli.options import dir_option
from pgregent.core.errors import Refused, Unavailable

if TYPE_CHECKING:
    from pgregent.up.cluster_dir import ClusterDir

_TIMEOUT_S = 45.0
_POLL_S = 0.1


@click.command("agent")
@click.argument("config", metavar="[CONFIG]", required=False)
def agent(config: str | None) -> None:
    """Run the agent of one PostgreSQL server, in the foreground.

    CONFIG is a YAML file in Patroni's format, or a directory whose *.yml and *.yaml are merged in
    the order of their names. Environment variables (PGREGENT_…, PATRONI_…) override it.

    SIGHUP: the agent reads its configuration again. SIGTERM: PostgreSQL and the agent stop; a
    primary hands over first. SIGINT: the same without a handover, for a stop of all agents.
    SIGUSR1: only the agent ends, and PostgreSQL keeps running until the next agent takes it over.
    """
    # Imports leave no garbage, and looking for some would take a sixth of an agent's start.
    gc.disable()
    from pgregent.config.environment import forget_secrets
    from pgregent.config.load import load

    path, environ = Path(config).absolute() if config else None, dict(os.environ)
    loaded = load(path, environ)
    forget_secrets(os.environ)
    from pgregent.agent.main import run_agent

    gc.freeze()
    gc.enable()
    raise SystemExit(run_agent(loaded, lambda: load(path, environ)))


@click.command("agent-restart")
@click.argument("name")
@dir_option
def agent_restart(name: str, directory: str | None) -> None:
    """Restart the agent of node NAME, as after an upgrade. PostgreSQL and its sessions stay.

    The agent goes on if there is a mistake in its configuration file.
    """
    from pgregent.config.load import load
    from pgregent.config.lockfile import lock_holder
    from pgregent.up import processes
    from pgregent.up.cluster_dir import open_cluster, resolve_dir

    cluster = open_cluster(resolve_dir(None, directory))
    node = cluster.node(name)
    if processes.up_pid(cluster) is None:
        raise Refused(
            f"no `pgregent up` runs for {cluster.path}, so the agent would not be started again"
        )
    before = lock_holder(cluster.agent_lock(node.name))
    if before is None:
        raise Refused(f"the agent of {name} is not running")
    load(cluster.agent_file(name), os.environ)
    os.kill(before, signal.SIGUSR1)
    after = _wait_for_another(cluster, name, before)
    click.echo(f"agent {name}: process {before} is replaced by process {after}")


def _wait_for_another(cluster: "ClusterDir", name: str, before: int) -> int:
    from pgregent.api.client import fetch_statuses
    from pgregent.config.lockfile import lock_holder

    agents = {name: cluster.agents[name]}
    deadline = time.monotonic() + _TIMEOUT_S
    while time.monotonic() < deadline:
        holder = lock_holder(cluster.agent_lock(name))
        if holder not in (None, before) and not asyncio.run(fetch_statuses(agents)).silent:
            return holder
        time.sleep(_POLL_S)
    raise Unavailable(
        f"agent {name}",
        f"no other agent answered within {_TIMEOUT_S:g} s; see"
        f" {cluster.log_dir(name) / 'agent.log'}",
    )
