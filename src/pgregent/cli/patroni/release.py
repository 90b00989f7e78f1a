"""`pgregent release`: returns a host to Patroni, with its data."""

import json
import time
from pathlib import Path

import click

from pgregent.adapters.postgres.adoption import patroni_files
from pgregent.adapters.postgres.atomic_files import fsync_dir
from pgregent.adapters.postgres.postmaster import postmaster_of
from pgregent.adapters.postgres.process.guard_client import guard_runs
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal.control_file import ControlData, controldata
from pgregent.agent.patroni_keys.reader import agents, word
from pgregent.cli.patroni.scope import Scope, open_scope
from pgregent.config.schema import AgentConfig
from pgregent.core.errors import Refused
from pgregent.core.migration.release import GiveBack, Stopped, release
from pgregent.core.types import Stage


async def release_host(config: AgentConfig) -> None:
    """Return this host to Patroni. Raises Refused, Unavailable."""

    async with open_scope(config) as scope:
        if scope.register is not None and scope.register.given_back and not scope.locked:
            click.echo("nothing to be done: this host was already released to Patroni")
            return
        if guard_runs(scope.state_dir):
            raise Refused(
                "PostgreSQL still runs under its guard because its agent was killed or got "
                "SIGUSR1; start the agent again, then stop it with SIGTERM"
            )
        postmaster = postmaster_of(scope.data_dir)
        own_files = scope.server(config.bootstrap.dcs)
        if postmaster is not None and patroni_files.in_force(own_files):
            raise Refused(f"PostgreSQL is still running (process {postmaster}); stop it first")
        control = _control(scope)
        plan = release(
            scope.store.load(config.name),
            _stopped(scope, control),
            scope.register,
            live=agents(scope.entries, scope.base),
            word=word(scope.entries, scope.base),
        )
        dynamic = await scope.dynamic.load(click.echo)
        server = scope.server(dynamic)
        if plan is not None:
            await _give_back(scope, plan, control)
        _clear(scope, server)
        if dynamic.pause:
            click.echo("the cluster is paused: Patroni starts nothing until `patronictl resume`")


def _stopped(scope: Scope, control: ControlData | None) -> Stopped:

    if control is None:
        return Stopped(0, clean=False, was_primary=False)
    primary = control.state == "shut down" and not (scope.data_dir / "standby.signal").exists()
    return Stopped(control.timeline, control.shut_down, primary)


def _control(scope: Scope) -> ControlData | None:

    if not (scope.data_dir / "PG_VERSION").exists():
        return None
    return controldata(scope.bin_dir, scope.data_dir)


async def _give_back(scope: Scope, plan: GiveBack, control: ControlData | None) -> None:
    """Write Patroni's keys, then release the register. After that, Patroni may be started.

    The keys allow only this host to become Patroni's first primary. Patroni would promote any
    standby in the key `sync`, but pgregent's quorum does not put every commit on each of them. If
    this host was not the primary, the keys stay as Patroni or another `release` wrote them.
    """
    sync = {"leader": scope.config.name, "sync_standby": None, "quorum": 0}
    status = {"optime": control.checkpoint_lsn if control is not None else 0}
    told = {"sync": sync, "status": status}
    for key, value in told.items() if plan.in_office else ():
        await scope.dcs.put(f"{scope.base}/{key}", json.dumps(value).encode())
    await scope.exchange(plan.expected, plan.register)


def _clear(scope: Scope, server: ServerConfig) -> None:
    """Restore Patroni's files. Rename the state directory last, so that an interrupted command can
    be run again."""

    name, stage = scope.config.name, scope.store.load(scope.config.name).stage
    there = (scope.data_dir / "PG_VERSION").exists()
    if there and stage is not Stage.NONE:
        aside = _set_aside(scope.data_dir, "aside")
        click.echo(f"{name} was being rebuilt ({stage.value}): its incomplete data is in {aside}")
    elif there:
        patroni_files.give_back(server, scope.config.postgresql.custom_conf)
    if scope.locked:
        aside = _set_aside(scope.state_dir, "released")
        click.echo(f"pgregent's state directory was renamed to {aside}")
    click.echo(
        f"{name} is released to Patroni; release the other hosts, then start Patroni, on the last "
        "primary's host first"
    )


def _set_aside(path: Path, word: str) -> Path:

    aside = path.with_name(f"{path.name}.{word}-{time.strftime('%Y%m%dT%H%M%S')}")
    path.rename(aside)
    fsync_dir(path.parent)
    return aside
