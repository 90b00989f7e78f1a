"""`pgregent adopt --standalone`: makes a standalone server the first member of a cluster."""

import time
from dataclasses import replace

import click

from pgregent.adapters.postgres.adoption import unmanaged
from pgregent.adapters.postgres.conf_format import POSTGRESQL_CONF
from pgregent.adapters.postgres.datadir import roles
from pgregent.adapters.postgres.server_config import ServerConfig, cluster_wide
from pgregent.adapters.postgres.wal.control_file import controldata
from pgregent.agent.dynamic_config import merged
from pgregent.agent.patroni_keys.reader import word
from pgregent.cli.patroni.adopt import introduce, keep_files
from pgregent.cli.patroni.plan import changes, examined
from pgregent.cli.patroni.scope import open_scope
from pgregent.config.schema import AgentConfig
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.migration.adoption import DataDir, Nothing, first_member


async def adopt_standalone(config: AgentConfig) -> None:
    """Make this host's server the first member. Raises Refused, Unavailable."""
    async with open_scope(config) as scope:
        document = merged(scope.dynamic.document, changes(scope.dynamic.document))
        dynamic = await scope.dynamic.examine(document)
        server = await examined(scope, dynamic)
        _find_settings(server)
        document = merged(_as_it_runs(server), document)
        data = await _look(server)
        own, told = scope.store.load(config.name), word(scope.entries, scope.base)
        strict = dynamic.synchronous_mode_strict
        plan = first_member(own, data, told, scope.register, now=time.time(), strict=strict)
        if isinstance(plan, Nothing):
            click.echo(f"nothing to be done: {plan.why}")
            return
        keep_files(scope, server)
        roles.set_due(server.data_dir, server.owner)
        scope.store.save(plan.durable)
        await scope.dynamic.replace(document)
        if scope.register != plan.register:
            await scope.exchange(plan.expected, plan.register)
        await introduce(scope, own.incarnation, ())
        # Saved last: once the register is on disk, a repeated command has nothing to do.
        scope.store.save(replace(plan.durable, register=plan.register))
    click.echo(f"{config.name} is the first member of the cluster {config.scope}")
    click.echo("now start its agent, which restarts PostgreSQL, and then the other members' agents")


async def _look(server: ServerConfig) -> DataDir:
    try:
        return (await unmanaged.look(server)).data
    except Unavailable as error:
        raise Refused(
            f"{error}; the agent must log in as postgresql.authentication.superuser: correct that "
            "setting, or create the role with that password on the server"
        ) from error


def _find_settings(server: ServerConfig) -> None:
    """Raise Refused if the server's postgresql.conf is elsewhere, and would be ignored."""
    if server.custom_conf is None and not server.conf_file.exists():
        raise Refused(
            f"found no {POSTGRESQL_CONF} in {server.conf_dir}; set postgresql.config_dir to the "
            "directory that has it, for example /etc/postgresql/15/main"
        )


def _as_it_runs(server: ServerConfig) -> dict[str, object]:
    """Return a dynamic configuration with the server's current values of the cluster-wide
    parameters, for which its own files will have no effect."""
    control = controldata(server.bin_dir, server.data_dir)
    return {"postgresql": {"parameters": cluster_wide(control)}}
