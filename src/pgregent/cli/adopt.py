"""`pgregent adopt` and `release`: migrate a host from Patroni or a plain server, and back."""

import asyncio

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import accept_change_option, accept_option, failover_timeout_option
from pgregent.core.errors import Refused
from pgregent.setup.conversion.changes import CONVERSION, name_of
lazy from pgregent.setup.adoption.adopt import adopt_host
lazy from pgregent.setup.adoption.check import show_changes
lazy from pgregent.setup.adoption.scope import check_patroni_dcs, load_member_config
lazy from pgregent.setup.conversion.standalone import adopt_standalone
lazy from pgregent.setup.release import release_host


@click.command(
    "adopt",
    cls=Command,
    examples={
        "Show what would change, while Patroni still runs.": (
            "pgregent adopt --check /etc/patroni/config.yml"
        ),
        "Migrate this host, once Patroni is paused and stopped everywhere.": (
            "pgregent adopt /etc/patroni/config.yml"
        ),
    },
)
@click.argument(
    "file",
    metavar="FILE",
    help="Patroni's configuration file, or with --standalone the file for the new agent.",
)
@click.option(
    "--check", is_flag=True, help="Only show what would change. Patroni may keep running."
)
@click.option(
    "--standalone",
    is_flag=True,
    help="Make a standalone server (no Patroni) the first member of a new cluster. FILE is the "
    "configuration file for its agent.",
)
@accept_option(CONVERSION, "With --standalone, convert the server")
@accept_change_option
@failover_timeout_option("as long as under Patroni; with --standalone, as in a new cluster")
def adopt(
    file: str,
    *,
    check: bool,
    standalone: bool,
    accepted: tuple[str, ...],
    accepted_changes: tuple[str, ...],
    failover_timeout: float | None,
) -> None:
    """Migrate this host's PostgreSQL from Patroni or a plain server.

    From Patroni, FILE is Patroni's configuration file. Pause Patroni (`patronictl pause`) and stop
    it on all hosts. Run this command on the primary's host, and start the agent there (`pgregent
    agent FILE`). Then repeat on each standby's host. Data, roles and slots are kept. Each agent
    restarts its PostgreSQL once, which ends its sessions.

    The cluster tolerates a silent primary for as long as it did under Patroni: the first host's
    adoption writes failover_timeout into the dynamic configuration, unless a timeout is set there.

    With --standalone, the server's settings and access rules become the cluster's. Without files of
    your own, use `pgregent init --existing-server` instead.

    If commits could be lost, the command fails and changes nothing. If it is interrupted, run it
    again. To go back, use `pgregent release`.
    """
    names = (*map(name_of, accepted), *accepted_changes)
    if names and not standalone:
        raise Refused("--accept and --accept-change apply only with --standalone: leave them out")
    if standalone:
        asyncio.run(adopt_standalone(file, failover_timeout, names, only_check=check))
    elif check:
        asyncio.run(show_changes(file, failover_timeout))
    else:
        asyncio.run(adopt_host(file, failover_timeout))


@click.command(
    "release",
    cls=Command,
    examples={
        "Return this host to Patroni.": "pgregent release /etc/patroni/config.yml",
        "Make the primary a plain server.": (
            "pgregent release --standalone /etc/pgregent/agent.yml"
        ),
    },
)
@click.argument("file", metavar="FILE", help="The agent's configuration file.")
@click.option(
    "--standalone",
    is_flag=True,
    help="Make the primary a plain server with the cluster's settings and access rules. This is "
    "the default after `init --existing-server`.",
)
def release(file: str, standalone: bool) -> None:
    """Return this host's PostgreSQL to Patroni or a plain server.

    FILE is the agent's configuration file. Stop all agents with SIGTERM, standbys first. Run this
    command on the primary's host, then on each standby's host. Then start Patroni, primary first,
    or the plain server. The cluster is down until then. Data, roles and the dynamic configuration
    are kept.

    The agent's state directory is renamed, and an agent that is started by accident exits with code
    2. If the command is interrupted, run it again. To undo it, use `pgregent adopt`.
    """
    config = load_member_config(file)
    as_plain = standalone or config.bootstrap.existing_server is not None
    if not as_plain:
        check_patroni_dcs(config)
    asyncio.run(release_host(config, as_plain=as_plain))
