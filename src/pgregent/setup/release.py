"""`pgregent release`: returns a host to Patroni or makes it a plain server, with its data."""

import json
import time
from pathlib import Path

from pgregent.common.utilities.atomic_files import exists, fsync_dir
from pgregent.core.errors import Refused
from pgregent.core.types.durable import Stage
from pgregent.member.agent.patroni_keys.reader import running_agents
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.process.guard_client import is_guard_running
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.client.output import say
from pgregent.postgres.system.postmaster import postmaster_of
from pgregent.postgres.wal.control_file import ControlData, controldata
from pgregent.setup.adoption import patroni_files
from pgregent.setup.adoption.decisions.release import Release, Stopped, is_released_on, release
from pgregent.setup.adoption.patroni_state import read_patroni_state
from pgregent.setup.adoption.scope import Scope, open_scope
from pgregent.setup.conversion import way_back


async def release_host(config: AgentConfig, *, as_plain: bool = False) -> None:
    """Return this host to Patroni, or make it a plain server. Raises Refused, Unavailable."""

    async with open_scope(config) as scope:
        if scope.register and scope.register.is_released_to_patroni and not scope.locked:
            say("nothing to be done: this host was already released")
            return
        if is_guard_running(scope.state_dir):
            raise Refused(
                "PostgreSQL still runs under its guard because its agent was killed or got "
                "SIGUSR1; start the agent again, then stop it with SIGTERM",
                "still_running",
            )
        postmaster = postmaster_of(scope.data_dir)
        own_files = scope.server(config.bootstrap.dcs)
        if postmaster is not None and patroni_files.is_managed(own_files):
            raise Refused(
                f"PostgreSQL is still running (process {postmaster}); stop it first",
                "still_running",
            )
        control = _read_control_file(scope)
        plan = release(
            scope.store.load(config.name),
            _shutdown_state(scope, control),
            scope.register,
            live=running_agents(scope.entries, scope.base),
            patroni=read_patroni_state(scope.entries, scope.base),
            as_plain=as_plain,
        )
        dynamic = await scope.dynamic.load(say)
        server = scope.server(dynamic)
        if plan is not None:
            await _release_register(scope, plan, control)
        is_primary = is_released_on(plan.register if plan else scope.register, config.name)
        _restore_files(scope, server, as_plain=as_plain, is_primary=is_primary)
        if dynamic.pause and not as_plain:
            say("the cluster is paused: Patroni starts nothing until `patronictl resume`")


def _shutdown_state(scope: Scope, control: ControlData | None) -> Stopped:
    if control is None:
        return Stopped(timeline=0, clean=False, was_primary=False)
    primary = control.state == "shut down" and not (scope.data_dir / "standby.signal").exists()
    return Stopped(timeline=control.timeline, clean=control.shut_down, was_primary=primary)


def _read_control_file(scope: Scope) -> ControlData | None:
    if not exists(scope.data_dir / "PG_VERSION"):
        return None
    return controldata(scope.bin_dir, scope.data_dir)


async def _release_register(scope: Scope, plan: Release, control: ControlData | None) -> None:
    """Write Patroni's keys, then release the register. After that, Patroni may be started.

    The keys allow only this host to become Patroni's first primary. Patroni would promote any
    standby in the key `sync`, but pgregent's quorum does not put every commit on each of them. If
    this host was not the primary, the keys stay as Patroni or another `release` wrote them.
    """
    sync = {"leader": scope.config.name, "sync_standby": None, "quorum": 0}
    status = {"optime": control.checkpoint_lsn if control is not None else 0}
    patroni_keys = {"sync": sync, "status": status}
    for key, value in patroni_keys.items() if plan.is_last_primary else ():
        await scope.dcs.put(f"{scope.base}/{key}", json.dumps(value).encode())
    await scope.replace_register(plan.expected, plan.register)


def _restore_files(scope: Scope, server: ServerConfig, *, as_plain: bool, is_primary: bool) -> None:
    """Replace the agent's files. Rename the state directory last, so that an interrupted command
    can be run again."""

    name = scope.config.name
    stage = scope.store.load(scope.config.name).stage
    has_data = exists(scope.data_dir / "PG_VERSION")
    outcome = (
        f"{name} is released, and has no server to start"
        if as_plain
        else f"{name} is released to Patroni; release the other hosts, then start Patroni, on the "
        "last primary's host first"
    )
    if has_data and stage is not Stage.NONE:
        aside = _set_aside(scope.data_dir, "aside")
        say(f"{name} was being rebuilt ({stage.value}): its incomplete data is in {aside}")
    elif has_data and way_back.undo_conversion(server):
        outcome = f"{name} is released, and its server has its own files again; start it if stopped"
    elif has_data and as_plain:
        if command := way_back.write_plain_files(server, _members(scope), is_primary=is_primary):
            outcome = (
                f"{name} is a plain server with the cluster's settings and access rules, which "
                f"are in {server.conf_dir.resolve()}. Start it with:\n  {command}"
            )
    elif has_data:
        patroni_files.restore(server, scope.config.postgresql.custom_conf)
    if scope.locked:
        aside = _set_aside(scope.state_dir, "released")
        say(f"pgregent's state directory was renamed to {aside}")
    say(outcome)


def _members(scope: Scope) -> set[str]:
    folder = scope.keys.member("")
    named = {key.removeprefix(folder) for key in scope.entries if key.startswith(folder)}
    return named | scope.config.pgregent.peers.keys()


def _set_aside(path: Path, suffix: str) -> Path:
    aside = path.with_name(f"{path.name}.{suffix}-{time.strftime('%Y%m%dT%H%M%S')}")
    path.rename(aside)
    fsync_dir(path.parent)
    return aside
