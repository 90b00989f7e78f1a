"""Tests `pgregent adopt` and `pgregent release` when two run at once, when an earlier run was
interrupted, and when an agent has left files or processes behind."""

import json
import subprocess
from dataclasses import replace
from typing import Any

import pytest

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.codec import encode
from pgregent.core.types.durable import Stage
from pgregent.core.types.register import NOBODY
from pgregent.member.agent.state_file import StateFile
from pgregent.member.server.process.guard_client import is_guard_running
from pgregent.postgres.formats import conf_format
from pgregent.postgres.system.postmaster import postmaster_of, save_pid_file
from pgregent.setup.adoption import adopt
from tests.rigs.cluster.command import COMMAND, clean_environment, run_cli
from tests.rigs.postgresql import pg
from tests.setup.adoption.adopt_one_host_helpers import Host, etcd, host, servers

pytestmark = pytest.mark.needs("etcd")

__all__ = ["etcd", "host", "servers"]


async def test_two_at_once_on_one_host(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """The second command does not overwrite the state of the one that wrote the register."""
    keep = adopt.lock_state_dir

    def after_another(*arguments: Any) -> None:
        done = run_cli("adopt", str(host.file))
        assert done.code == 0, done.message
        keep(*arguments)

    monkeypatch.setattr(adopt, keep.__name__, after_another)
    done = await host.run("adopt")
    assert done.code == 2 and "run this command again" in done.err, done.message
    register, durable = host.register(), StateFile(host.state_dir).load("a")
    assert register is not None and register.primary == durable.incarnation
    assert durable.register == register


async def test_interrupted_after_the_register_was_written(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The members' keys are still created, which keeps the standbys' slots."""
    introduce = adopt.create_member_keys

    async def killed(*_: object) -> None:
        raise SystemExit(9)

    monkeypatch.setattr(adopt, introduce.__name__, killed)
    assert (await host.run("adopt")).code == 9
    first = host.register()
    assert first is not None and host.value("pgregent/members/a") is None
    monkeypatch.setattr(adopt, introduce.__name__, introduce)
    done = await host.run("adopt")
    assert done.code == 0, done.message
    assert host.value("pgregent/members/a") is not None
    assert host.register() == first == StateFile(host.state_dir).load("a").register
    done = await host.run("adopt")
    assert done.code == 0 and host.register() == first, done.message


async def test_a_standby_that_was_being_cloned_is_released(host: Host, servers: pg.Servers) -> None:
    """Its agent was stopped before there was a data directory, or after it was set aside."""
    standby = Host(host.etcd, await servers.standby("b", host.server))
    standby.server.stop()
    assert (await host.run("adopt")).code == 0
    assert (await standby.run("adopt")).code == 0
    host.server.stop()
    store = StateFile(standby.state_dir)
    store.save(replace(store.load("b"), stage=Stage.CLONE))
    there = standby.data_dir.rename(standby.data_dir.with_name("moved"))
    assert (await host.run("release")).code == 0
    done = await standby.run("release")
    assert done.code == 0, done.message
    assert not standby.state_dir.exists()
    there.rename(standby.data_dir)


async def test_a_server_whose_guard_was_killed_is_not_released_while_it_runs(
    host: Host, servers: pg.Servers
) -> None:
    standby = Host(host.etcd, await servers.standby("b", host.server))
    assert (await host.run("adopt")).code == 0
    assert (await standby.run("adopt")).code == 0
    host.server.stop()
    assert (await host.run("release")).code == 0
    server = standby.server
    text = f"{conf_format.HEADER}{(server.data_dir / 'postgresql.conf').read_text()}"
    write_file(server.data_dir / "postgresql.conf", text, server.owner)
    assert server.process is not None
    save_pid_file(server.data_dir, standby.state_dir, server.process.pid)
    await standby.assert_refused("release", "PostgreSQL is still running (process")
    server.stop()
    done = await standby.run("release")
    assert done.code == 0, done.message


async def test_patroni_was_started_again_where_the_register_was_lost(host: Host) -> None:
    """The agent does not restore its register, because its WAL lacks commits made under Patroni."""
    assert (await host.run("adopt")).code == 0
    host.server.stop()
    host.remove("pgregent/register")
    host.put(sync={"leader": "b"}, history=[[1, 25000000, "no recovery target specified", "", "b"]])
    for command in ("agent", "adopt"):
        done = await host.run(command)
        assert done.code == 2 and "its keys show that it has promoted b since" in done.err
    done = await host.run("release")
    assert done.code == 0, done.message
    register = host.register()
    assert register is not None and register.released and not host.state_dir.exists()
    assert json.loads(host.value("sync") or b"") == {"leader": "b"}


def spawn_agent(host: Host) -> subprocess.Popen[bytes]:
    command = [*COMMAND, "agent", str(host.file)]
    return subprocess.Popen(command, env=clean_environment(), stderr=subprocess.DEVNULL)


async def test_release_needs_a_killed_agent_to_stop_its_server(host: Host) -> None:
    """The guard keeps PostgreSQL running, so `release` asks for the agent to be started again."""
    assert (await host.run("adopt")).code == 0
    agent = spawn_agent(host)

    async def serves() -> bool:
        assert agent.poll() is None
        return host.value("leader") == b"a"

    await pg.eventually("it serves", serves)
    agent.kill()
    agent.wait()
    register = host.register()
    assert register is not None
    await pg.eventually(
        "its keys are gone",
        lambda: host.value("members/a") is None and host.value("leader") is None,
    )
    released = replace(
        register,
        seq=register.seq + 1,
        term=0,
        primary=NOBODY,
        sync_sets=(),
        terms=(),
        released=True,
    )
    host.put(pgregent__register=encode(released).decode())
    assert is_guard_running(host.state_dir)
    asked = await host.run("release")
    assert asked.code == 2 and "PostgreSQL still runs under its guard" in asked.err, asked.message
    ended = await host.run("agent")
    assert ended.code == 0, ended.message
    assert not is_guard_running(host.state_dir) and postmaster_of(host.data_dir) is None
    done = await host.run("release")
    assert done.code == 0 and not host.state_dir.exists(), done.message
