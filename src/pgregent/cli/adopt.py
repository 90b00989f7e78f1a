"""`pgregent adopt` and `release`: migrate a host from Patroni, and back."""

import asyncio

import click

from pgregent.cli.options import failover_timeout_option
from pgregent.core.errors import Refused


@click.command("adopt")
@click.argument("file", metavar="FILE")
@click.option(
    "--check", is_flag=True, help="Only show what would change. Patroni may keep running."
)
@click.option(
    "--standalone",
    is_flag=True,
    help="Make a standalone server (no Patroni) the first member of a new cluster. FILE is the "
    "configuration file for its agent.",
)
@failover_timeout_option("as long as under Patroni; with --standalone, as in a new cluster")
def adopt(file: str, check: bool, standalone: bool, failover_timeout: float | None) -> None:
    """Migrate this host's PostgreSQL from Patroni. FILE is Patroni's configuration file.

    Pause Patroni (`patronictl pause`) and stop it on all hosts. Run this command on the primary's
    host, and start the agent there (`pgregent agent FILE`). Then repeat on each standby's host.
    Data, roles and slots are kept. Each agent restarts its PostgreSQL once, which ends its
    sessions.

    The cluster tolerates a silent primary for as long as it did under Patroni: the first host's
    adoption writes failover_timeout into the dynamic configuration, unless a timeout is set there.

    If commits could be lost, the command fails and changes nothing. If it is interrupted, run it
    again. To return to Patroni, use `pgregent release`.
    """
    if check and standalone:
        raise Refused("--check cannot be used with --standalone: it is for Patroni clusters only")
    if check:
        from pgregent.migration.check import show_changes

        asyncio.run(show_changes(file, failover_timeout))
    elif standalone:
        from pgregent.migration.standalone import adopt_standalone

        asyncio.run(adopt_standalone(file, failover_timeout))
    else:
        from pgregent.migration.adopt import adopt_host

        asyncio.run(adopt_host(file, failover_timeout))


@click.command("release")
@click.argument("file", metavar="FILE")
def release(file: str) -> None:
    """Return this host's PostgreSQL to Patroni. FILE is the agent's configuration file.

    Stop all agents with SIGTERM, standbys first. Run this command on the primary's host, then on
    each standby's host. Then start Patroni, primary first. The cluster is down until then. Data,
    roles and the dynamic configuration are kept.

    The agent's state directory is renamed, and an agent that is started by accident exits with code
    2. If the command is interrupted, run it again. To undo it, use `pgregent adopt`.
    """
    from pgregent.migration.release import release_host
    from pgregent.migration.scope import load_patroni_config

    asyncio.run(release_host(load_patroni_config(file)))
