"""`pgregent adopt`: a cluster comes over from Patroni, or a server that runs alone, with its
data."""

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from pgregent.core.errors import Refused

if TYPE_CHECKING:
    from pgregent.config.schema import AgentConfig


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
def command(file: str, check: bool, standalone: bool) -> None:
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
        asyncio.run(_adopt(patronis_config(file)))


async def _adopt(config: "AgentConfig") -> None:
    from pgregent.adapters.postgres.datadir import roles
    from pgregent.cli.patroni.plan import planned
    from pgregent.cli.patroni.scope import named, open_scope
    from pgregent.cli.patroni.write import forget, introduce, keep_files, take_register
    from pgregent.core.migration.adoption import Nothing, TakeOver

    async with open_scope(config) as scope:
        with named(scope):
            found = await planned(scope)
            plan = found.plan
            if isinstance(plan, Nothing):
                click.echo(f"nothing to be done: {plan.why}")
                return
            keep_files(scope, found.server)
            scope.store.save(plan.durable)
            if isinstance(plan, TakeOver) and not plan.register.follows:
                roles.set_due(found.server.data_dir, found.server.owner)
            if isinstance(plan, TakeOver):
                await take_register(scope, plan, found.changes)
            # The key `leader` may be all that shows who was the primary: it goes last.
            await forget(scope, found.ended)
            await introduce(scope, plan.durable.incarnation, found.standbys)
            if isinstance(plan, TakeOver):
                # Saved last: once the register is on disk, a repeated `adopt` has nothing to do.
                scope.store.save(replace(plan.durable, register=plan.register))
        others = ", then do the same on the other hosts" if isinstance(plan, TakeOver) else ""
        click.echo(f"{config.name} is adopted as {found.role}: start its agent{others}")
