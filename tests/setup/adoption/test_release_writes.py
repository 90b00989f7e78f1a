"""What `pgregent release` writes on a host and in the DCS, and when it refuses."""

import fcntl
import shutil
import signal
from dataclasses import replace

import pytest

from pgregent.core.codec import encode
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.register import Register
from pgregent.member.agent.state_file import StateFile
from pgregent.postgres.conf import agent_files
from pgregent.postgres.formats import conf_format
from pgregent.postgres.wal.control_file import controldata
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.postgresql import pg
from tests.setup.adoption.adopt_one_host_helpers import Host, etcd, servers
from tests.setup.adoption.decisions.facts import (
    ADOPTED,
    IN_USE,
    MEMBER_A,
    MEMBER_B,
    RELEASED,
)
from tests.setup.adoption.stopped_hosts import (
    json_key,
    stopped_host,
    stopped_standby,
    succeed,
    write_data_file,
)

pytestmark = pytest.mark.needs("etcd")

__all__ = ["etcd", "servers"]

SYNC = {"leader": "a", "sync_standby": "b"}


def put_register(host: Host, register: Register) -> None:
    host.put(pgregent__register=encode(register).decode())


def leave_agents_files(host: Host, state: Durable) -> Host:
    host.server.configure()
    host.server.set_role(agent_files.Role())
    host.state_dir.mkdir()
    StateFile(host.state_dir).save(state)
    return host


@pytest.fixture
def primary(etcd: EtcdServer, servers: pg.Servers) -> Host:
    host = leave_agents_files(stopped_host(etcd, servers, "a"), MEMBER_A)
    host.put(config={"synchronous_mode": True}, sync=SYNC)
    put_register(host, replace(IN_USE, term=1))
    return host


@pytest.fixture
def standby(etcd: EtcdServer, servers: pg.Servers) -> Host:
    """A standby's host, after the primary was released."""
    host = leave_agents_files(stopped_standby(etcd, servers, "b"), MEMBER_B)
    host.put(config={"synchronous_mode": True}, sync=SYNC)
    put_register(host, RELEASED)
    return host


def has_agents_files(host: Host) -> bool:
    return conf_format.is_written_by_agent(host.data_dir / "postgresql.conf")


def renamed(host: Host, pattern: str) -> int:
    return len(list(host.data_dir.parent.glob(pattern)))


@pytest.mark.postgresql(19)
async def test_only_the_last_primary_can_become_patronis_leader(primary: Host) -> None:
    shown = await succeed(primary, "release")
    assert "a is released" in shown and "paused" not in shown
    register = primary.register()
    assert register is not None and register.is_released_to_patroni
    end = controldata(primary.server.bin_dir, primary.data_dir).checkpoint_lsn
    assert json_key(primary, "sync") == {"leader": "a", "sync_standby": None, "quorum": 0}
    assert json_key(primary, "status") == {"optime": end}
    assert not has_agents_files(primary) and not primary.state_dir.exists()
    assert renamed(primary, "a.pgregent.released-*") == 1
    assert "nothing to be done" in await succeed(primary, "release")


async def test_patronis_keys_stay_if_no_agent_has_run(primary: Host) -> None:
    put_register(primary, ADOPTED)
    await succeed(primary, "release")
    register = primary.register()
    assert register is not None and register.is_released_to_patroni
    assert (json_key(primary, "sync"), json_key(primary, "status")) == (SYNC, None)


async def test_a_standby_changes_only_its_files_and_warns_of_a_pause(standby: Host) -> None:
    standby.put(config={"pause": True})
    before = standby.revision()
    assert "patronictl resume" in await succeed(standby, "release")
    assert standby.revision() == before and (standby.data_dir / "standby.signal").exists()
    assert not has_agents_files(standby) and not standby.state_dir.exists()


async def test_a_host_that_was_never_adopted_releases_a_cluster_that_patroni_has_taken_back(
    primary: Host, servers: pg.Servers
) -> None:
    other = stopped_host(primary.etcd, servers, "b")
    await other.assert_refused("release", "release the primary")
    other.put(sync={"leader": "b"}, history=[[1, 25000000, "no recovery target specified"]])
    await succeed(other, "release")
    register = other.register()
    assert register is not None and register.is_released_to_patroni


async def test_incomplete_data_is_set_aside_so_that_patroni_clones_the_member(
    standby: Host,
) -> None:
    store = StateFile(standby.state_dir)
    store.save(replace(store.load("b"), stage=Stage.REWIND))
    assert "b.aside-" in await succeed(standby, "release")
    assert not standby.data_dir.exists() and renamed(standby, "b.aside-*/PG_VERSION") == 1


@pytest.mark.parametrize("stage", [Stage.NONE, Stage.CLONE])
async def test_a_standby_without_data(standby: Host, stage: Stage) -> None:
    store = StateFile(standby.state_dir)
    store.save(replace(store.load("b"), stage=stage))
    shutil.rmtree(standby.data_dir)
    await succeed(standby, "release")
    assert not standby.state_dir.exists() and not standby.data_dir.exists()


async def test_a_primary_that_has_become_a_standby_or_lost_its_data_is_refused(
    primary: Host,
) -> None:
    write_data_file(primary, "standby.signal", "")
    await primary.assert_refused("release", "not shut down cleanly")
    shutil.rmtree(primary.data_dir)
    await primary.assert_refused("release", "not shut down cleanly")


async def test_a_primary_that_runs_or_has_crashed_is_refused(primary: Host) -> None:
    await primary.server.start()
    await primary.assert_refused("release", "still running")
    primary.server.stop(signal.SIGQUIT)
    await primary.assert_refused("release", "not shut down cleanly")


async def test_a_primary_that_last_ran_as_a_standby_is_refused(primary: Host) -> None:
    write_data_file(primary, "standby.signal", "")
    await primary.server.start()
    primary.server.stop()
    (primary.data_dir / "standby.signal").unlink()
    await primary.assert_refused("release", "not shut down cleanly")


async def test_a_scope_without_a_register_is_refused(primary: Host) -> None:
    primary.remove("pgregent/register")
    await primary.assert_refused("release", "no register")


async def test_a_host_whose_guard_runs_is_refused(standby: Host) -> None:
    with (standby.state_dir / "guard.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        await standby.assert_refused("release", "under its guard")
