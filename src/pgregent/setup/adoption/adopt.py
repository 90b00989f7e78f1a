"""`pgregent adopt`: takes over a host from Patroni, on disk and in the DCS."""

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pgregent.common.ports.patroni_keys import HasPatroniKeys
from pgregent.common.utilities.parameter_names import CLUSTER_WIDE
from pgregent.core.codec import encode
from pgregent.core.errors import Refused
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation
from pgregent.member.server.datadir import roles
from pgregent.member.server.storage import tablespaces
from pgregent.operations.client.output import say
from pgregent.postgres.conf.auto_conf import read_owned_settings
from pgregent.postgres.instance import Directories
from pgregent.setup.adoption import patroni_files, timeout
from pgregent.setup.adoption.decisions.adoption import NothingToDo, TakeOver
from pgregent.setup.adoption.patroni_state import read_patroni_state
from pgregent.setup.adoption.plan import plan_adoption
from pgregent.setup.adoption.scope import Scope, load_patroni_config, open_scope

_KEY_TTL_S = 10
"""The TTL in seconds that `patroni_keys` requires. Unused: this command only removes keys."""


async def adopt_host(file: str, failover_timeout: float | None) -> None:
    """Take over this host from Patroni. Raises Refused, Unavailable."""
    config = load_patroni_config(file)
    async with open_scope(config) as scope:
        found = await plan_adoption(scope, file, failover_timeout)
        plan = found.plan
        if isinstance(plan, NothingToDo):
            say(f"nothing to be done: {plan.why}")
            return
        _back_up_files(scope, found.server)
        scope.store.save(plan.durable)
        if isinstance(plan, TakeOver):
            if not plan.register.is_standby_cluster:
                roles.request_creation(found.server.data_dir, found.server.owner)
            await write_register(scope, plan, found.changes)
        # This saves a copy. Without one, an agent that starts while the DCS is unreachable would
        # take its timeout from bootstrap.dcs.
        await scope.dynamic.load(on_warning=lambda _: None)
        # Remove the key `leader` late: it may be the only record of which member was the primary.
        await remove_stale_keys(scope, found.stopped)
        await create_member_keys(scope, plan.durable.incarnation, found.standbys)
        if isinstance(plan, TakeOver):
            # Saved last: once the register is on disk, a repeated `adopt` has nothing to do.
            scope.store.save(replace(plan.durable, register=plan.register))
        others = ", then do the same on the other hosts" if isinstance(plan, TakeOver) else ""
        say(f"{config.name} is adopted as {found.role}: start its agent{others}")
        for line in timeout.describe(found.timeout, config, file):
            say(line)


def _back_up_files(scope: Scope, server: Directories) -> None:
    """Lock the state directory, and back up the files that the agent overwrites. Raises Refused."""
    lock_state_dir(scope, server)
    kept = patroni_files.back_up(server)
    say(f"PostgreSQL's configuration files are backed up in {kept}")
    for name, value in read_owned_settings(server.data_dir, CLUSTER_WIDE).items():
        say(
            f"ALTER SYSTEM has set {name} = {value}, which has no effect: the dynamic "
            f"configuration sets {name} for all members"
        )


def lock_state_dir(scope: Scope, server: Directories) -> None:
    """Lock the state directory, and warn of a data_dir that is a mount point. Raises Refused."""
    if not scope.locked:
        scope.lock()
        if scope.store.exists():
            raise Refused("another `adopt` or an agent ran concurrently; run this command again")
    if found := tablespaces.mount_point_problem(server.data_dir):
        say(f"warning: {found}")


async def remove_stale_keys(scope: Scope, stopped: frozenset[str]) -> None:
    """Remove the keys of stopped Patroni processes: no agent starts while they exist."""
    if not stopped or not isinstance(scope.dcs, HasPatroniKeys):
        return
    names = ", ".join(sorted(stopped))
    say(f"Patroni is stopped on {names} (REST port closed); removing its keys")
    keys = scope.dcs.patroni_keys(_KEY_TTL_S)
    leader = f"{scope.base}/leader"
    members = (f"{scope.base}/members/{name}" for name in stopped)
    for key, found in (await keys.read((leader, *members))).items():
        # A Patroni that was started meanwhile has written its key again.
        theirs = key != leader or found.value.decode(errors="replace") in stopped
        if theirs and key in scope.entries and found.value == scope.entries[key].value:
            await keys.remove(key, found)


async def write_register(scope: Scope, plan: TakeOver, changed: Mapping[str, Any]) -> None:
    """Write the register, and name the primary in Patroni's keys for reruns and for agents."""
    await scope.dynamic.patch_with_retry(changed)
    if plan.register.is_standby_cluster:
        # From now on, a line in this key means that Patroni has promoted a member again.
        await scope.dcs.put(f"{scope.base}/history", b"[]")
    elif read_patroni_state(scope.entries, scope.base).primary != plan.register.primary.name:
        sync = {"leader": plan.register.primary.name, "sync_standby": None, "quorum": 0}
        await scope.dcs.put(f"{scope.base}/sync", json.dumps(sync).encode())
    if scope.register != plan.register:
        await scope.replace_register(plan.expected, plan.register)


async def create_member_keys(scope: Scope, me: Incarnation, standbys: tuple[str, ...]) -> None:
    """Create the members' keys before their agents run, so that the primary keeps their slots."""
    for name in standbys:
        unknown = Record(Incarnation(name=name, id=""), 0, PgState.UNKNOWN)
        await scope.dcs.cas(scope.keys.member(name), 0, encode(unknown))
    address = scope.config.postgresql.address
    api = scope.config.restapi
    record = Record(
        me,
        1,
        PgState.UNKNOWN,
        host=address.host,
        port=address.port,
        api_url=f"{api.scheme}://{api.address}/patroni",
    )
    await scope.dcs.put(scope.keys.member(me.name), encode(record))
