"""Which configurations `adopt` and `release` accept, and that they overwrite nothing that another
process has written since they read the scope."""

import os
from pathlib import Path

import pytest
import yaml

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.config.lockfile import hold_lock, lock_holder
from pgregent.member.config.schema import AgentConfig
from pgregent.setup.adoption.adopt import lock_state_dir, remove_stale_keys
from pgregent.setup.adoption.scope import load_member_config, load_patroni_config, open_scope
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.dcs import etcd_servers
from tests.setup.adoption.decisions.facts import ADOPTED, IN_USE, NEW_A, RELEASED


def write_config(place: Path, **dcs: object) -> str:
    role = {"username": "postgres", "password": "secret"}
    postgresql = {
        "listen": "127.0.0.1:5432",
        "data_dir": str(place / "data"),
        "bin_dir": str(bin_dir_of(18)),
        "authentication": {"superuser": role, "replication": role},
    }
    member = {"scope": "demo", "name": "a", "restapi": {"listen": "127.0.0.1:8008"}}
    (file := place / "a.yml").write_text(
        yaml.safe_dump({**member, "postgresql": postgresql, **dcs})
    )
    return str(file)


@pytest.fixture
def config(tmp_path: Path) -> AgentConfig:
    return load_member_config(write_config(tmp_path, local={"path": str(tmp_path / "dcs")}))


@pytest.mark.parametrize("dcs", ["local", "kubernetes"])
def test_only_a_dcs_that_both_tools_use_alike_is_accepted(tmp_path: Path, dcs: str) -> None:
    section = {"path": str(tmp_path / "dcs")} if dcs == "local" else {"labels": {"app": "demo"}}
    file = write_config(tmp_path, **{dcs: section})
    load_member_config(file)
    with pytest.raises(Refused, match=f"^{dcs}: "):
        load_patroni_config(file)


def test_programs_do_not_inherit_the_passwords(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATRONI_SUPERUSER_PASSWORD", "secret")
    load_member_config(write_config(tmp_path, local={"path": str(tmp_path / "dcs")}))
    assert "PATRONI_SUPERUSER_PASSWORD" not in os.environ


async def test_of_two_commands_only_the_first_writes_the_register(config: AgentConfig) -> None:
    for expected, wins, loses in ((0, ADOPTED, IN_USE), (ADOPTED.seq, RELEASED, IN_USE)):
        async with open_scope(config) as first, open_scope(config) as second:
            await first.replace_register(expected, wins)
            with pytest.raises(Unavailable):
                await second.replace_register(expected, loses)
        async with open_scope(config) as later:
            assert later.register == wins


async def test_no_agent_starts_during_a_command_and_no_command_beside_an_agent(
    config: AgentConfig,
) -> None:
    async with open_scope(config) as scope:
        assert not scope.state_dir.exists()
        scope.lock()
        scope.lock()
        lock = scope.state_dir / "agent.lock"
        assert lock_holder(lock) is not None
    async with open_scope(config):
        assert lock_holder(lock) is not None
    agent = hold_lock(lock)
    with pytest.raises(Refused, match="an agent is running on this host"):
        async with open_scope(config):
            pass
    agent.release()


async def test_the_state_that_another_adopt_has_saved_is_kept(config: AgentConfig) -> None:
    with pytest.raises(Refused, match="concurrently"):
        async with open_scope(config) as slow:
            async with open_scope(config) as fast:
                fast.lock()
                fast.store.save(NEW_A)
            lock_state_dir(slow, slow.server(config.bootstrap.dcs))


async def test_a_refusal_keeps_its_code_and_names_the_data_directory(config: AgentConfig) -> None:
    with pytest.raises(Refused, match=str(config.postgresql.data_dir)) as raised:
        async with open_scope(config):
            raise Refused("no", "wrong_cluster")
    assert raised.value.code == "wrong_cluster"


@pytest.mark.needs("etcd")
@pytest.mark.parametrize(
    ("before", "meanwhile", "left"),
    [
        ({"leader": "a", "members/a": "1", "members/b": "1"}, {}, {"members/b"}),
        ({"leader": "b", "members/a": "1"}, {}, {"leader"}),
        ({"members/a": "1"}, {"leader": "a", "members/a": "2"}, {"leader", "members/a"}),
    ],
)
async def test_only_the_unchanged_keys_of_a_stopped_patroni_are_removed(
    tmp_path: Path, before: dict[str, str], meanwhile: dict[str, str], left: set[str]
) -> None:
    etcd = etcd_servers.shared()
    config = load_patroni_config(write_config(tmp_path, etcd3={"host": etcd.host}))

    def put(keys: dict[str, str]) -> None:
        for key, value in keys.items():
            etcd_servers.put(etcd, f"/service/demo/{key}", value.encode())

    put(before)
    async with open_scope(config) as scope:
        put(meanwhile)
        await remove_stale_keys(scope, frozenset({"a"}))
        assert set(await scope.dcs.read(scope.base)) == {f"{scope.base}/{key}" for key in left}
