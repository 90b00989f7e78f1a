"""`pgregent adopt`: takes over a host from Patroni, on disk and in the DCS."""

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import click

from pgregent.adapters.postgres import conf_format, tablespaces
from pgregent.adapters.postgres.adoption import patroni_files
from pgregent.adapters.postgres.conf.auto_conf import in_auto_conf
from pgregent.adapters.postgres.datadir import roles
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.agent.patroni_keys.reader import word
from pgregent.cli.patroni.plan import planned
from pgregent.cli.patroni.scope import Scope, open_scope
from pgregent.config.schema import AgentConfig
from pgregent.core.codec import encode
from pgregent.core.errors import Refused
from pgregent.core.migration.adoption import Nothing, TakeOver
from pgregent.core.types import Incarnation, PgState, Record
from pgregent.ports.patroni_keys import HasPatroniKeys

KEYS_S = 10
"""The TTL in seconds that `patroni_keys` requires. Unused: this command only removes keys."""


async def adopt_host(config: AgentConfig) -> None:
    """Take over this host from Patroni. Raises Refused, Unavailable."""

    async with open_scope(config) as scope:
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
        # Remove the key `leader` late: it may be the only record of which member was the primary.
        await forget(scope, found.ended)
        await introduce(scope, plan.durable.incarnation, found.standbys)
        if isinstance(plan, TakeOver):
            # Saved last: once the register is on disk, a repeated `adopt` has nothing to do.
            scope.store.save(replace(plan.durable, register=plan.register))
        others = ", then do the same on the other hosts" if isinstance(plan, TakeOver) else ""
        click.echo(f"{config.name} is adopted as {found.role}: start its agent{others}")


def keep_files(scope: Scope, server: ServerConfig) -> None:
    """Lock the state directory, and back up the files that the agent overwrites. Raises Refused."""
    if not scope.locked:
        scope.lock()
        if scope.store.is_there():
            raise Refused("another `adopt` or an agent ran concurrently; run this command again")
    if found := tablespaces.irreplaceable(server.data_dir):
        click.echo(f"warning: {found}")
    kept = patroni_files.keep(server)
    click.echo(f"PostgreSQL's configuration files are backed up in {kept}")
    for name, value in in_auto_conf(server.data_dir, conf_format.CLUSTER_WIDE):
        click.echo(
            f"ALTER SYSTEM has set {name} = {value}, which has no effect: the dynamic "
            f"configuration sets {name} for all members"
        )


async def forget(scope: Scope, gone: frozenset[str]) -> None:
    """Remove the keys of stopped Patroni processes: no agent starts while they exist."""
    if not gone or not isinstance(scope.dcs, HasPatroniKeys):
        return
    names = ", ".join(sorted(gone))
    click.echo(f"Patroni is stopped on {names} (REST port closed); removing its keys")
    keys, leader = scope.dcs.patroni_keys(KEYS_S), f"{scope.base}/leader"
    members = (f"{scope.base}/members/{name}" for name in gone)
    for key, found in (await keys.read((leader, *members))).items():
        # A Patroni that was started meanwhile has written its key again.
        theirs = key != leader or found.value.decode(errors="replace") in gone
        if theirs and key in scope.entries and found.value == scope.entries[key].value:
            await keys.remove(key, found)


async def take_register(scope: Scope, plan: TakeOver, changed: Mapping[str, Any]) -> None:
    """Write the register, and name the primary in Patroni's keys for reruns and for agents."""
    await scope.dynamic.change(changed)
    if plan.register.follows:
        # From now on, a line in this key means that Patroni has promoted a member again.
        await scope.dcs.put(f"{scope.base}/history", b"[]")
    elif word(scope.entries, scope.base).primary != plan.register.primary.name:
        sync = {"leader": plan.register.primary.name, "sync_standby": None, "quorum": 0}
        await scope.dcs.put(f"{scope.base}/sync", json.dumps(sync).encode())
    if scope.register != plan.register:
        await scope.exchange(plan.expected, plan.register)


async def introduce(scope: Scope, me: Incarnation, standbys: tuple[str, ...]) -> None:
    """Create the members' keys before their agents run, so that the primary keeps their slots."""
    for name in standbys:
        unknown = Record(Incarnation(name, ""), 0, PgState.UNKNOWN)
        await scope.dcs.cas(scope.keys.member(name), 0, encode(unknown))
    address, api = scope.config.postgresql.address, scope.config.restapi
    record = Record(
        me,
        1,
        PgState.UNKNOWN,
        host=address.host,
        port=address.port,
        api_url=f"{api.scheme}://{api.address}/patroni",
    )
    await scope.dcs.put(scope.keys.member(me.name), encode(record))
