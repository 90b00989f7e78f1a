"""`pgregent adopt` and `release`: migrate a host from Patroni, and back."""

import asyncio

import click

from pgregent.core.errors import Refused


@click.command("adopt")
@click.argument("file", metavar="FILE")
@click.option(
    "--check", is_flag=True, help="Only show what an adoption changes. Patroni may still run."
)
@click.option(
    "--standalone",
    is_flag=True,
    help="Make a server that runs alone, without Patroni, the first member of a new cluster. FILE "
    "is its agent's.",
)
def adopt(file: str, check: bool, standalone: bool) -> None:
    """Take over this host's PostgreSQL from Patroni. FILE is Patroni's configuration file.

    Pause Patroni (`patronictl pause`) and stop it on all hosts. Run this command on the primary's
    host, and start its agent (`pgregent agent FILE`). Then do the same on each standby's. Data,
    roles and slots stay; each agent restarts its PostgreSQL once.

    If commits could be lost, the command refuses and changes nothing. If it was interrupted, run it
    again. `pgregent release` is the way back.
    """
    from pgregent.cli.patroni.scope import member_config, patronis_config

    if check and standalone:
        raise Refused("--check is for clusters of Patroni: leave out --standalone, or --check")
    if check:
        from pgregent.cli.patroni.check import show_changes

        asyncio.run(show_changes(file))
    elif standalone:
        from pgregent.cli.patroni.standalone import adopt_standalone

        asyncio.run(adopt_standalone(member_config(file)))
    else:
        from pgregent.cli.patroni.adopt import adopt_host

        asyncio.run(adopt_host(patronis_config(file)))


@click.command("release")
@click.argument("file", metavar="FILE")
def release(file: str) -> None:
    """Give this host's PostgreSQL back to Patroni. FILE is the agent's configuration file.

    Stop all agents with SIGTERM, the standbys' first. Run this command on the primary's host, then
    on each standby's. Then start Patroni, on the primary's host first. Data, roles and the dynamic
    configuration stay.

    The agent's state directory is set aside. An agent that is started by mistake ends with exit
    code 2. If the command was interrupted, run it again. `pgregent adopt` is the way back.
    """
    from pgregent.cli.patroni.release import release_host
    from pgregent.cli.patroni.scope import patronis_config

    asyncio.run(release_host(patronis_config(file)))
