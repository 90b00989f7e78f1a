"""Makes a plain server the first member of a cluster, for `pgregent adopt --standalone` and for
`pgregent install`.

Until the register is written, only new files appear, and the server runs as before. The steps after
it can be repeated.
"""

import json
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_mode, write_file
from pgregent.common.utilities.root_safety import acting_as
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.dynamic_config import merge_patch
from pgregent.member.config.dynamic import Dcs, document
from pgregent.member.config.load import parse_stored
from pgregent.member.config.restored import CLUSTER_STATE
from pgregent.member.config.role_keys import refuse_role_keys
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.control import unmanaged
from pgregent.member.server.datadir import roles
from pgregent.member.server.datadir.preflight import check_start
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.client.output import say
from pgregent.postgres.instance import Instance
from pgregent.postgres.needs.model import Needs
from pgregent.postgres.queries import roles as role_queries
from pgregent.postgres.system.plain_server import running_server
from pgregent.setup.adoption import patroni_files, timeout
from pgregent.setup.adoption.adopt import create_member_keys, lock_state_dir
from pgregent.setup.adoption.decisions.adoption import NothingToDo, TakeOver, first_member, resumed
from pgregent.setup.adoption.patroni_state import read_patroni_state
from pgregent.setup.adoption.plan import check_server
from pgregent.setup.adoption.scope import Scope, load_member_config, open_scope
from pgregent.setup.conversion import own_files
from pgregent.setup.conversion.catalog import find_login
from pgregent.setup.conversion.changes import lacking, refuse_obstacles
from pgregent.setup.conversion.plan import (
    ConversionPlan,
    plan_conversion,
    with_base,
    with_separate_secrets,
)
from pgregent.setup.hosts import systemd
from pgregent.setup.hosts.services import ETC


@dataclass(frozen=True, slots=True, kw_only=True)
class _Checked:
    """A conversion with which the member's agent and its server would start."""

    plan: ConversionPlan
    take_over: TakeOver
    server: ServerConfig
    timeout: timeout.TimeoutChoice


async def adopt_standalone(
    file: str, failover_timeout: float | None, accepted: Collection[str], *, only_check: bool
) -> None:
    """Make this host's server the first member. Raises Refused, Unavailable."""
    config = load_member_config(file)
    async with open_scope(config) as scope:
        if (begun := _begun(scope)) is not None:
            if failover_timeout is not None:
                in_force = await scope.dynamic.preview({})
                timeout.for_managed_cluster(in_force.dcs, failover_timeout, file)
            if isinstance(begun, NothingToDo):
                say(f"nothing to be done: {begun.why}")
            elif only_check:
                say("the adoption was interrupted: run it again without --check")
            else:
                await _complete(scope, begun, Path(file))
                _say_next_steps(config)
            return
        checked = await _check(scope, failover_timeout)
        say(checked.plan.describe())
        require_no_obstacle(config, checked.plan, accepted=accepted)
        if only_check:
            say(f"{config.name} can become the first member; nothing was changed")
        else:
            await _convert(scope, checked, Path(file))
            _say_next_steps(config)
    for line in timeout.describe(checked.timeout, config, file, written=not only_check):
        say(line)


def _say_next_steps(config: AgentConfig) -> None:
    say(f"{config.name} is the first member of the cluster {config.scope}")
    say("now start this host's agent, which restarts PostgreSQL, and then the others")
    say(
        "then give each application's host a gate, which follows a failover: `pgregent gate --help`"
    )


async def convert_for_install(
    config: AgentConfig, ask_hosts: Callable[[Needs], Awaitable[list[str]]]
) -> None:
    """Convert the server, unless `ask_hosts` finds that another host lacks something. Raises
    Refused, Unavailable."""
    file = ETC / "agent.yml"
    async with open_scope(config) as scope:
        begun = _begun(scope)
        if isinstance(begun, TakeOver):
            await _complete(scope, begun, file)
        elif begun is None:
            checked = await _check(scope, None)
            require_no_obstacle(config, checked.plan, lacks=await ask_hosts(checked.plan.needs))
            await _convert(scope, checked, file)


def require_no_obstacle(
    config: AgentConfig,
    plan: ConversionPlan,
    *,
    lacks: Sequence[str] = (),
    accepted: Collection[str] = (),
) -> None:
    """Raise Refused if the server cannot be converted. `lacks` are the other hosts' answers.
    `accepted` names the changes that the operator accepts, besides those in the member's file."""
    existing = config.bootstrap.existing_server
    refuse_obstacles(
        "the server runs as before, because:",
        (*plan.obstacles, *plan.changes, *lacking(lacks)),
        (*accepted, *(existing.accept_changes if existing else ())),
    )


def way_back(file: Path) -> str:
    command = f"pgregent release --standalone {file}"
    return f"To return to the plain server, stop all agents, and run `{command}` on its host"


def _begun(scope: Scope) -> TakeOver | NothingToDo | None:
    """Return what is left to do, if the register names this server already."""
    server = check_server(scope, scope.config.bootstrap.dcs)
    system_id = str(server.control_data().system_identifier)
    return resumed(scope.store.load(scope.config.name), system_id, scope.register)


async def _check(scope: Scope, failover_timeout: float | None) -> _Checked:
    config = scope.config
    refuse_role_keys(config, config.bootstrap.dcs)
    plan = await plan_conversion(config, scope.bin_dir)
    if plan.handover is None and (stored := scope.entries.get(f"{scope.base}/config")):
        # A former member's settings and access rules are there, and not in its files.
        shared = _settings_in(stored.value, f"the DCS key {scope.base}/config")
        bootstrap = config.bootstrap.model_copy(update={"dcs": shared})
        restored = config.model_copy(update={"bootstrap": bootstrap})
        plan = await plan_conversion(restored, scope.bin_dir)
    dynamic = await scope.dynamic.validate(plan.document)
    take_over = first_member(
        scope.store.load(config.name),
        plan.data,
        read_patroni_state(scope.entries, scope.base),
        scope.register,
        now=time.time(),
        strict=dynamic.synchronous_mode_strict and not dynamic.strict_after_first_standby,
    )
    server = scope.server(dynamic)
    await check_start(with_base(server, plan))
    chosen = timeout.for_standalone_server(dynamic, failover_timeout)
    return _Checked(plan=plan, take_over=take_over, server=server, timeout=chosen)


def _settings_in(stored: bytes, where: str) -> Dcs:
    """Return a former cluster's dynamic configuration, without what would keep the server from
    becoming the primary: a paused agent does not start it, and a standby cluster demotes it."""
    former = json.loads(document(parse_stored(stored.decode(errors="replace"), where).dcs))
    settings = merge_patch(former, dict.fromkeys(CLUSTER_STATE))
    return parse_stored(json.dumps(settings), where).dcs


async def _convert(scope: Scope, checked: _Checked, file: Path) -> None:
    server = checked.server
    take_over = checked.take_over
    lock_state_dir(scope, server)
    patroni_files.back_up(server)
    if checked.plan.handover is not None:
        own_files.save(checked.plan.handover, server)
    shared, secrets = with_separate_secrets(checked.plan)
    for name, text in secrets.items():
        write_file(server.data_dir / name, text, server.owner, mode=file_mode(server.data_dir))
    scope.store.save(take_over.durable)
    await scope.dynamic.replace({**shared, **checked.timeout.changes})
    await scope.replace_register(take_over.expected, take_over.register)
    await _complete(scope, take_over, file)


async def _complete(scope: Scope, take_over: TakeOver, file: Path) -> None:
    """Do what follows the register."""
    server = scope.server(scope.config.bootstrap.dcs)
    try:
        await _create_superuser(server)
        roles.request_creation(server.data_dir, server.owner)
        if (handover := own_files.load(scope.state_dir)) is not None:
            own_files.set_aside(handover, server)
            if handover.debian_unit and systemd.has_control():
                # When its server ends, the unit would also stop the one that the agent starts.
                systemd.change(handover.debian_unit, "mask")
        await create_member_keys(scope, take_over.durable.incarnation, ())
        # Saved last: once the register is on disk, a repeated command has nothing to do.
        scope.store.save(replace(take_over.durable, register=take_over.register))
    except (Refused, Unavailable) as error:
        advice = f"The cluster exists, so repeat the command to finish. {way_back(file)}"
        raise Unavailable("conversion", f"{error}. {advice}", "unfinished") from error


async def _create_superuser(server: Instance) -> None:
    """Let the agent log in. It creates its other roles itself."""
    if (running := running_server(server.data_dir)) is None:
        return
    with acting_as(server.owner):
        async with unmanaged.session(await find_login(server, running)) as conn:
            await role_queries.ensure_superuser(conn, server.superuser)
