"""Tests that a reload never brings back an older file or dynamic configuration."""

import asyncio

import yaml

from pgregent.agent.reload import Pending, Reconfigure, Reload
from pgregent.config.dynamic import Dcs
from pgregent.config.load import Loaded, check_config, parse_dynamic
from pgregent.config.schema import AgentConfig


def a_config() -> AgentConfig:
    role = {"username": "postgres", "password": "one"}
    content = {
        "scope": "demo",
        "name": "n1",
        "restapi": {"listen": "127.0.0.1:8008"},
        "postgresql": {
            "listen": "127.0.0.1:5432",
            "data_dir": "/nowhere/data",
            "authentication": {"superuser": role, "replication": role},
        },
        "local": {"path": "/nowhere/dcs.sqlite"},
        "bootstrap": {"dcs": {"synchronous_mode": True}},
    }
    config, found = check_config(yaml.safe_dump(content), {})
    assert config is not None, found
    return config


def dynamic(lag: int) -> Dcs:
    return parse_dynamic(f'{{"synchronous_mode": true, "maximum_lag_on_failover": {lag}}}', "").dcs


class Member:
    """Records the dynamic configurations that it gets. Each preparation waits for `go_on`."""

    def __init__(self, **pending: tuple[str, str]) -> None:
        self.prepared, self.go_on = asyncio.Event(), asyncio.Event()
        self.taken: list[Dcs] = []
        self._pending = pending

    async def prepare(self, config: AgentConfig, dynamic: Dcs, *, files: bool) -> Reconfigure:
        self.prepared.set()
        await self.go_on.wait()
        return lambda: asyncio.sleep(0)

    def apply(self, config: AgentConfig, dynamic: Dcs) -> None:
        self.taken.append(dynamic)

    async def pending_restart(self) -> Pending:
        return self._pending


async def test_a_reload_during_a_change_does_not_put_the_old_one_back() -> None:
    config, member = a_config(), Member()
    reload = Reload(
        config, dynamic(1), lambda: Loaded(config=config, warnings=(), variables=()), member
    )
    change = asyncio.create_task(reload.apply_dynamic(dynamic(2)))
    await member.prepared.wait()
    file = asyncio.create_task(reload.reload_file())
    await asyncio.wait({file}, timeout=0.2)  # It gets as far as it can.
    member.go_on.set()
    await asyncio.gather(change, file)
    assert member.taken == [dynamic(2), dynamic(2)]


async def test_a_reload_names_what_has_not_taken_effect() -> None:
    member = Member(shared_buffers=("1GB", "2GB"))
    member.go_on.set()

    async def named() -> list[str]:
        return [line.partition(" has changed")[0] for line in await reload.reload_file()]

    started = a_config()
    file = started.model_copy(
        update={
            "namespace": "/elsewhere",
            "pgregent": started.pgregent.model_copy(update={"hold_timeout": 30, "lease": 9}),
            "bootstrap": started.bootstrap.model_copy(update={"dcs": dynamic(1)}),
        }
    )
    reload = Reload(
        started, dynamic(1), lambda: Loaded(config=file, warnings=(), variables=()), member
    )
    parameter = "the parameter shared_buffers"
    lag = "bootstrap.dcs.maximum_lag_on_failover"
    assert await named() == [lag, "namespace", "pgregent.hold_timeout", parameter]
    assert await named() == ["namespace", parameter]
    file = file.model_copy(update={"namespace": started.namespace})
    assert await named() == [parameter]
