"""What `pgregent adopt` writes on a host and in the DCS, and what `--check` shows of it."""

import os
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.utilities.atomic_files import make_dir, write_file
from pgregent.core.codec import encode
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.strict_mode import NEW_CLUSTER
from pgregent.setup.adoption.scope import Scope
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.postgresql import pg
from tests.setup.adoption.adopt_one_host_helpers import Host, etcd, servers
from tests.setup.adoption.adopt_writes_helpers import (
    FOLLOWING,
    PAUSED,
    SYNC,
    interrupt_after,
    primary,
    standby,
)
from tests.setup.adoption.decisions.facts import RELEASED
from tests.setup.adoption.stopped_hosts import (
    STANDALONE,
    configure_postgresql,
    json_key,
    member_key,
    saved_state,
    stopped_host,
    stopped_standby,
    succeed,
    write_data_file,
)

pytestmark = pytest.mark.needs("etcd")

__all__ = ["etcd", "primary", "servers", "standby"]


def creates_roles(host: Host) -> bool:
    return (host.data_dir / "roles.due").exists()


async def test_the_primary(primary: Host) -> None:
    write_data_file(primary, "postgresql.auto.conf", "max_connections = 77\n")
    primary.put(config={**PAUSED, "synchronous_mode_strict": True})
    shown = await succeed(primary, "adopt")
    assert "as the primary" in shown and "max_connections" in shown and "warning" not in shown
    register, state, key = primary.register(), saved_state(primary), member_key(primary, "a")
    assert register is not None and register == state.register and register.sync_set.strict
    assert key is not None and key.port == primary.server.port
    assert register.primary == state.incarnation == key.incarnation
    config = json_key(primary, "config")
    assert config["pause"] and config["postgresql"]["parameters"] == {"max_slot_wal_keep_size": -1}
    assert json_key(primary, "sync") == SYNC
    assert creates_roles(primary) and (primary.state_dir / "patroni/pg_hba.conf").exists()
    before = primary.revision()
    assert "nothing to be done" in await succeed(primary, "adopt")
    assert "nothing to be done" in await succeed(primary, "adopt", "--check")
    assert (primary.revision(), saved_state(primary)) == (before, state)


async def test_a_standby(primary: Host, standby: Host) -> None:
    await succeed(primary, "adopt")
    register = primary.register()
    # The primary's agent has written these keys meanwhile, and the key `leader` may outlast it.
    primary.put(leader="a", config=FOLLOWING)
    assert "as a standby" in await succeed(standby, "adopt")
    key = member_key(standby, "b")
    assert key is not None and key.incarnation == saved_state(standby).incarnation
    assert primary.register() == register and json_key(primary, "config") == FOLLOWING
    assert not creates_roles(standby) and (standby.state_dir / "patroni/pg_hba.conf").exists()


async def test_the_name_under_which_a_standby_streams_has_to_be_its_own(
    primary: Host, standby: Host
) -> None:
    def stream_as(host: Host, name: str) -> None:
        setting = f"primary_conninfo = 'application_name={name}'\n"
        write_data_file(host, "postgresql.auto.conf", setting)

    stream_as(primary, "c")  # It was once copied from c.
    await succeed(primary, "adopt")
    stream_as(standby, "c")
    await standby.assert_refused("adopt", "belongs to member c")
    stream_as(standby, "b")
    await succeed(standby, "adopt")
    # Its agent has run since.
    store = StateFile(standby.state_dir)
    store.save(member := replace(store.load("b"), register=primary.register()))
    stream_as(standby, member.incarnation.label)
    assert "nothing to be done" in await succeed(standby, "adopt")


async def test_after_a_release_patronis_keys_count_again(standby: Host) -> None:
    standby.put(pgregent__register=encode(RELEASED).decode(), config=FOLLOWING, leader="a")
    await standby.assert_refused("adopt", "Patroni still runs")
    standby.remove("leader")
    await succeed(standby, "adopt")
    register = standby.register()
    assert register is not None and register.is_standby_cluster and register.seq > RELEASED.seq


async def test_a_second_primary_is_refused(primary: Host, servers: pg.Servers) -> None:
    await succeed(primary, "adopt")
    await stopped_host(primary.etcd, servers, "b").assert_refused("adopt", "is a primary's")


@pytest.mark.parametrize("signal", ["standby.signal", "recovery.signal"])
async def test_a_server_that_would_start_in_recovery_is_no_primary(
    primary: Host, signal: str
) -> None:
    write_data_file(primary, signal, "")
    await primary.assert_refused("adopt", "adopt the primary first")


async def test_a_standby_cluster(primary: Host, standby: Host, servers: pg.Servers) -> None:
    primary.put(config=FOLLOWING, history=[[1, 25000000, "the upstream cluster failed over"]])
    await primary.assert_refused("adopt", "standby_cluster")
    assert "leader" in await succeed(standby, "adopt")
    register = standby.register()
    assert register is not None and register.is_standby_cluster
    assert register.primary == saved_state(standby).incarnation and not creates_roles(standby)
    assert "pause" not in json_key(standby, "config"), "no primary's agent would end it"
    assert (json_key(standby, "history"), json_key(standby, "sync")) == ([], SYNC)
    primary.put(config=PAUSED)
    await succeed(stopped_standby(primary.etcd, servers, "c"), "adopt")
    assert standby.register() == register


@pytest.mark.parametrize("options", [(), STANDALONE])
async def test_a_run_that_was_interrupted_after_it_wrote_the_register_is_completed(
    primary: Host, monkeypatch: pytest.MonkeyPatch, options: tuple[str, ...]
) -> None:
    for key in ("initialize", "sync", "status", "config") if options else ():
        primary.remove(key)
    interrupt_after(monkeypatch, Scope.replace_register)
    assert (await primary.run("adopt", *options)).code == 9
    register = primary.register()
    await succeed(primary, "adopt", *options)
    assert primary.register() == register == saved_state(primary).register
    assert member_key(primary, "a") is not None


async def test_the_members_own_callbacks_replace_those_in_the_dcs(primary: Host) -> None:
    shared = {"callbacks": {"on_role_change": "/shared"}, "parameters": {"work_mem": "8MB"}}
    primary.put(config={**PAUSED, "postgresql": shared})
    await primary.assert_refused("adopt", "callbacks")
    configure_postgresql(primary, callbacks={"on_role_change": "/own"})
    await succeed(primary, "adopt")
    assert json_key(primary, "config")["postgresql"]["callbacks"] == shared["callbacks"]


@pytest.mark.parametrize("options", [(), ("--standalone",)])
@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ({"parameters": {"fsync": False}}, "fsync"),
        ({"pg_hba": ["host all all all reject"]}, "pg_hba"),
    ],
)
async def test_a_configuration_with_which_no_agent_starts_is_refused(
    primary: Host, options: tuple[str, ...], settings: dict[str, Any], named: str
) -> None:
    configure_postgresql(primary, **settings)
    done = await primary.run("adopt", *options)
    assert done.code == 2 and named in done.err, done.message


async def test_data_of_another_major_version_or_no_data_is_refused(primary: Host) -> None:
    write_data_file(primary, "PG_VERSION", "13\n")
    await primary.assert_refused("adopt", "PostgreSQL 13")
    shutil.rmtree(primary.data_dir)
    await primary.assert_refused("adopt", "no data directory")


@pytest.mark.needs("root")
async def test_a_data_directory_of_another_user_is_refused(primary: Host) -> None:
    os.chown(primary.data_dir, 54321, -1)
    primary.data_dir.chmod(0o750)
    await primary.assert_refused("adopt", "user 54321")


def owners_in(directory: Path) -> set[int]:
    return {path.lstat().st_uid for path in (directory, *directory.rglob("*"))}


@pytest.mark.needs("root")
async def test_root_leaves_a_state_that_an_unprivileged_agent_can_use(primary: Host) -> None:
    """The systemd unit runs the agent as the data directory's owner."""
    await succeed(primary, "adopt")
    assert owners_in(primary.state_dir) == {primary.data_dir.stat().st_uid} != {0}


@pytest.mark.needs("root")
async def test_root_hands_over_nothing_that_a_link_points_to(primary: Host, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    make_dir(primary.state_dir, primary.server.owner)
    (primary.state_dir / "folder").symlink_to(tmp_path)
    (primary.state_dir / "file").symlink_to(tmp_path / "file")
    await succeed(primary, "adopt")
    assert owners_in(tmp_path) == {0}


@pytest.mark.needs("root")
async def test_the_state_of_an_agent_that_runs_as_root_stays_roots(primary: Host) -> None:
    primary.state_dir.mkdir(0o711)
    await succeed(primary, "adopt")
    assert owners_in(primary.state_dir) == {0}


@pytest.mark.needs("root")
async def test_the_state_stays_roots_where_only_root_can_write(primary: Host) -> None:
    parent = primary.data_dir.parent
    before = parent.stat()
    os.chown(parent, 0, -1)
    parent.chmod(0o755)
    try:
        assert f"chown -R {primary.data_dir.stat().st_uid}" in await succeed(primary, "adopt")
    finally:
        os.chown(parent, before.st_uid, -1)
        parent.chmod(before.st_mode)
    assert owners_in(primary.state_dir) == {0}


async def test_a_converted_server_commits_before_it_has_a_standby(
    etcd: EtcdServer, servers: pg.Servers
) -> None:
    host = stopped_host(etcd, servers, "a")
    host.write(bootstrap={"dcs": {"synchronous_mode": True, **NEW_CLUSTER}})
    await succeed(host, "adopt", *STANDALONE)
    register = host.register()
    assert register is not None and register.sync_set.is_alone
    assert NEW_CLUSTER.items() <= json_key(host, "config").items()


async def test_a_standalone_server(etcd: EtcdServer, servers: pg.Servers) -> None:
    host = stopped_host(etcd, servers, "a")
    host.write(bootstrap={"dcs": {"synchronous_mode": True, "synchronous_mode_strict": True}})
    await succeed(host, "adopt", *STANDALONE)
    register, state = host.register(), saved_state(host)
    assert register is not None and register == state.register and register.sync_set.strict
    assert register.primary == state.incarnation and member_key(host, "a") is not None
    assert json_key(host, "config")["synchronous_mode_strict"]
    assert creates_roles(host) and (host.state_dir / "patroni/pg_hba.conf").exists()
    assert owners_in(host.state_dir) == {host.data_dir.stat().st_uid}
    before = host.revision()
    assert "nothing to be done" in await succeed(host, "adopt", "--standalone")
    assert host.revision() == before


async def test_a_standalone_server_whose_settings_would_be_ignored_is_refused(
    etcd: EtcdServer, servers: pg.Servers
) -> None:
    host = stopped_host(etcd, servers, "a")
    (host.data_dir / "postgresql.conf").unlink()
    done = await host.run("adopt", "--standalone")
    assert done.code == 2 and "postgresql.config_dir" in done.err, done.message
    assert host.register() is None and not host.state_dir.exists()
    write_file(elsewhere := servers.root / "own.conf", "work_mem = 5MB\n", servers.owner)
    configure_postgresql(host, custom_conf=str(elsewhere))
    await succeed(host, "adopt", "--standalone")


async def test_a_standby_of_another_cluster_fails_the_check(standby: Host) -> None:
    standby.put(initialize="77")
    done = await standby.run("adopt", "--check")
    assert done.code == 2 and "belongs to another cluster" in done.err, done.message


async def test_a_standby_with_the_name_of_the_adopted_primary_fails_the_check(
    primary: Host, standby: Host
) -> None:
    await succeed(primary, "adopt")
    standby.write(name="a")
    done = await standby.run("adopt", "--check")
    assert done.code == 2 and "already the primary" in done.err, done.message
