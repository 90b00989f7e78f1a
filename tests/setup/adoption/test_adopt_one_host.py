"""Tests `pgregent adopt` and `pgregent release` on one host, with a manually started PostgreSQL and
Patroni's keys in etcd. test_adopt.py tests them with a real Patroni."""

import json
import os
from dataclasses import replace

import pytest
import yaml

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.codec import encode
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.lockfile import hold_lock
from tests.rigs.postgresql import pg
from tests.setup.adoption.adopt_one_host_helpers import BASE, CONFIG, Host, etcd, host, servers

__all__ = ["etcd", "host", "servers"]

pytestmark = pytest.mark.needs("etcd")


THEIRS = {"api_url": "http://127.0.0.1:1/patroni", "state": "running"}


async def test_adopt_rejects_states_that_could_lose_commits(host: Host) -> None:
    host.put(members__b=THEIRS)
    await host.assert_refused(
        "adopt", f"keys under {BASE}: Patroni still runs in this scope: found the"
    )
    host.remove("members/b")
    host.put(leader="a")
    await host.assert_refused("adopt", "found the keys of a; pause it")
    host.remove("leader")
    identifier = str((await host.server.status()).system_identifier)
    host.remove("initialize")
    await host.assert_refused("adopt", "no Patroni cluster: the key `initialize` is missing")
    host.put(initialize="77")
    await host.assert_refused(
        "adopt", f"has system identifier {identifier}, and the cluster in this scope has 77"
    )
    host.put(initialize=identifier, sync={"leader": "b", "sync_standby": "a"})
    await host.assert_refused("adopt", "Patroni's last primary is b (key `sync`), not a")
    host.put(sync={"leader": None, "sync_standby": None})
    await host.assert_refused(
        "adopt", "Patroni's keys `leader` and `sync` name no primary, so another"
    )
    host.remove("sync")
    await host.assert_refused(
        "adopt", "Patroni's keys `leader` and `sync` name no primary, so another"
    )
    host.put(sync={"leader": "a"}, history=[[1, 25000000, "no recovery target specified"]])
    await host.assert_refused(
        "adopt", "on timeline 1, but Patroni's key `history` shows timeline 2"
    )
    host.put(history=[], status={"optime": 1 << 40})
    await host.assert_refused("adopt", "before the position in Patroni's key `status`")


async def test_adopt_rejects_unusable_configurations(host: Host) -> None:
    host.put(config={**CONFIG, "slots": {"x": {"type": "logical"}}})
    await host.assert_refused("adopt", "slots")
    host.put(config={**CONFIG, "postgresql": {"parameters": {"work_mem": "1kB"}}})
    await host.assert_refused("adopt", "work_mem")
    host.put(config=CONFIG)
    host.write(citus={"group": 0})
    await host.assert_refused("adopt", f"{host.file}:1: citus")
    host.write(etcd3=None, local={"path": str(host.file.with_suffix(".sqlite"))})
    await host.assert_refused("adopt", "local: Patroni does not support this DCS")
    assert not host.file.with_suffix(".sqlite").exists()
    host.write()
    host.server.stop()
    aside = host.data_dir.rename(host.data_dir.with_name("elsewhere"))
    await host.assert_refused("adopt", "no data directory to adopt")
    aside.rename(host.data_dir)
    host.server.signal_all(9)


async def test_adopt_rejects_settings_for_one_role(host: Host) -> None:
    for_primary = {"pg_hba_primary": ["host all reporter all reject"]}
    host.put(config={**CONFIG, "postgresql": for_primary})
    for command in ("adopt", "adopt --check"):
        await host.assert_refused(command, "postgresql.pg_hba_primary in the dynamic")
    host.put(config=CONFIG)
    own = yaml.safe_load(host.file.read_text())["postgresql"]
    host.write(postgresql=own | {"parameters_replica": {"work_mem": "1GB"}})
    await host.assert_refused("adopt", "postgresql.parameters_replica in the member's")
    host.write(bootstrap={"dcs": {"postgresql": for_primary}})
    await host.assert_refused("adopt", "bootstrap.dcs.postgresql.pg_hba_primary")
    host.write(scope="new", postgresql=own | for_primary)
    await host.assert_refused("adopt --standalone", "postgresql.pg_hba_primary")
    assert not host.state_dir.exists()
    host.write()
    assert (await host.run("adopt")).code == 0
    host.write(postgresql=own | for_primary)
    assert (await host.run("adopt")).code == 0, "nothing is lost on a host that is adopted"


async def test_warns_if_data_dir_is_a_mount_point(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is adopted, with a warning."""
    monkeypatch.setattr(os.path, "ismount", lambda path: path == str(host.data_dir))
    done = await host.run("adopt")
    assert done.code == 0, done.message
    assert f"warning: postgresql.data_dir: {host.data_dir} is a mount point" in done.out


async def test_callbacks_for_all_members_have_to_be_in_the_file(host: Host) -> None:
    """Without them, nobody would move an address to the new primary."""
    callbacks = {"on_role_change": "/a/script"}
    shared = {"postgresql": {"callbacks": callbacks}}
    host.put(config={**CONFIG, **shared})
    await host.assert_refused("adopt", 'did you mean "postgresql.callbacks"?')
    host.write(bootstrap={"dcs": shared})
    done = await host.run("adopt")
    assert done.code == 0, done.message
    assert json.loads(host.value("config") or b"")["postgresql"]["callbacks"] == callbacks


async def test_a_standby_waits_for_its_primary(host: Host, servers: pg.Servers) -> None:
    standby = Host(host.etcd, await servers.standby("b", host.server))
    await standby.assert_refused("adopt", "a standby's: adopt the primary first: it is a")
    assert (await host.run("adopt")).code == 0
    done = await standby.run("adopt")
    assert done.code == 0 and standby.state_dir.exists(), done.message
    again = await standby.run("adopt")
    assert again.code == 0, again.message
    standby.server.stop()
    await standby.assert_refused("release", "release the primary, a, first")


async def test_adopted_released_and_adopted_again(host: Host) -> None:
    hba = "# edited manually\nhost all,replication all 127.0.0.1/32 scram-sha-256\n"
    write_file(host.data_dir / "pg_hba.conf", hba, host.server.owner)
    done = await host.run("adopt")
    assert done.code == 0, done.message
    first, durable = host.register(), StateFile(host.state_dir).load("a")
    assert first is not None and first.primary == durable.incarnation
    assert (first.term, durable.register, durable.promoted) == (1, first, 1)
    assert json.loads(host.value("config") or b"") == {
        "synchronous_mode": True,
        "pause": True,
        "loop_wait": 10,
        "failover_timeout": 20.7,
        "postgresql": {
            "parameters": {"work_mem": "8MB", "max_slot_wal_keep_size": -1},
        },
    }
    assert host.server.process and host.server.process.poll() is None, "it serves until its agent"
    again = await host.run("adopt")
    assert again.code == 0, again.message
    assert host.register() == first
    with_agent = hold_lock(host.state_dir / "agent.lock")
    await host.assert_refused("adopt", f"an agent is running on this host (process {os.getpid()})")
    with_agent.release()
    await host.assert_refused("release", "PostgreSQL is still running (process")
    host.server.stop()
    host.put(members__b={**THEIRS, "pgregent": "1"})
    await host.assert_refused("release", "agents of this cluster still run: b")
    host.remove("members/b")
    held = replace(first, seq=first.seq + 1)
    host.put(pgregent__register=encode(held).decode())
    done = await host.run("release")
    assert done.code == 0, done.message
    released = host.register()
    assert released is not None and released.released and released.seq == held.seq + 1
    (aside,) = host.state_dir.parent.glob("a.pgregent.released-*")
    assert StateFile(aside).load("a") == durable and not host.state_dir.exists()
    assert (host.data_dir / "pg_hba.conf").read_text() == hba
    assert json.loads(host.value("sync") or b"")["sync_standby"] is None
    done = await host.run("release")
    assert done.code == 0 and host.register() == released, done.message
    agent = await host.run("agent")
    assert agent.code == 2, agent.message
    assert "`pgregent adopt`" in agent.err and host.register() == released
    host.put(config={**json.loads(host.value("config") or b""), "ttl": 60})
    done = await host.run("adopt")
    assert done.code == 0, done.message
    assert json.loads(host.value("config") or b"")["failover_timeout"] == 20.7
    second = host.register()
    assert second is not None and second.seq > released.seq and second.primary != first.primary


async def test_patroni_was_started_again_before_the_agents(host: Host) -> None:
    """Patroni promoted b: a's agent does not touch the running server, and `release` works."""
    hba = "# edited manually\nhost all,replication all 127.0.0.1/32 scram-sha-256\n"
    for name in ("pg_hba.conf", "postgresql.conf"):
        file = host.data_dir / name
        text = hba if name == "pg_hba.conf" else f"# Patroni's\n{file.read_text()}"
        write_file(file, text, host.server.owner)
    assert (await host.run("adopt")).code == 0
    host.put(sync={"leader": "b", "sync_standby": "a"})
    agent = await host.run("agent")
    assert agent.code == 2 and "its keys show that it has promoted b since" in agent.err
    assert host.server.process and host.server.process.poll() is None
    done = await host.run("release")
    assert done.code == 0, done.message
    register = host.register()
    assert register is not None and register.released and not host.state_dir.exists()
    assert json.loads(host.value("sync") or b"")["leader"] == "b"
    assert (host.data_dir / "pg_hba.conf").read_text() == hba
    assert host.server.process.poll() is None


async def test_interrupted_before_the_register_was_written(host: Host) -> None:
    """The state is on disk, and an agent that is started with it does nothing."""
    host.write(etcd3={"hosts": [host.etcd.host]})
    done = await host.run("adopt")
    assert done.code == 0, done.message
    first = StateFile(host.state_dir).load("a")
    host.remove("pgregent/register")
    for slot in host.state_dir.glob("state.*.json"):
        slot.unlink()
    store = StateFile(host.state_dir)
    store.save(type(first)(incarnation=first.incarnation, promoted=1))
    agent = await host.run("agent")
    assert agent.code == 1 and "PostgreSQL is running in" in agent.message, agent.message
    assert host.server.process and host.server.process.poll() is None
    assert (await host.run("adopt")).code == 0
    register = host.register()
    assert register is not None and register.primary == first.incarnation


async def test_an_agent_does_not_stop_an_unmanaged_server(host: Host) -> None:
    """For example Patroni's server, when an agent is started before `adopt`."""
    for key in ("initialize", "sync", "status", "history"):
        host.remove(key)
    host.put(config={"synchronous_mode": True})
    agent = await host.run("agent")
    assert agent.code == 1, agent.message
    assert "but was not started by pgregent" in agent.message
    assert host.server.process and host.server.process.poll() is None


async def test_no_cluster_is_created_where_patroni_has_one(host: Host) -> None:
    """As on a host whose disk is not mounted, or that Patroni has not cloned yet."""
    host.put(config={"synchronous_mode": True})
    host.server.stop()
    aside = host.data_dir.rename(host.data_dir.with_name("elsewhere"))
    agent = await host.run("agent")
    assert agent.code == 1, agent.message
    assert "run `pgregent adopt` on its primary's host" in agent.message
    assert not host.data_dir.exists() and host.register() is None
    aside.rename(host.data_dir)
