"""Tests that a reload never brings back an older configuration, and reports what has failed."""

import asyncio

import pytest
import yaml

from pgregent.common.periodic.runner import Runner
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent import reload as reload_module
from pgregent.member.agent.reload import Pending, Reconfigure, Reload
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.load import Loaded, check_config, parse_dynamic
from pgregent.member.config.schema import AgentConfig
from tests.member.agent.parts import settle
from tests.rigs.refusals import refused
from tests.rigs.waiting import eventually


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


class Failing(Member):
    """Raises the errors in `errors`, by the name of the step."""

    def __init__(self) -> None:
        super().__init__()
        self.errors: dict[str, Exception] = {}
        self.steps: list[str] = []
        self.config = a_config()
        self.reload = Reload(self.config, dynamic(1), self._load, self)

    def _step(self, name: str) -> None:
        self.steps.append(name)
        if name in self.errors:
            raise self.errors[name]

    def _load(self) -> Loaded:
        self._step("load")
        return Loaded(config=self.config.model_copy(), warnings=("a warning",), variables=())

    async def prepare(self, config: AgentConfig, dynamic: Dcs, *, files: bool) -> Reconfigure:
        self._step("read the files" if files else "prepare")

        async def reconfigure() -> None:
            self._step("reconfigure")

        return reconfigure

    async def pending_restart(self) -> Pending:
        self._step("check")
        return {"port": ("1", "2")}


def stored(lag: int) -> dict[str, object]:
    return {"synchronous_mode": True, "maximum_lag_on_failover": lag}


@pytest.mark.parametrize("step", ["load", "read the files", "reconfigure"])
async def test_a_rejected_file_is_reported_until_a_reload_succeeds(
    step: str, caplog: pytest.LogCaptureFixture
) -> None:
    member = Failing()
    assert not member.reload.file_is_rejected
    member.errors[step] = Refused("it is invalid")
    with pytest.raises(Refused):
        await member.reload.reload_file()
    assert member.reload.file_is_rejected
    assert ("keeping the previous" in caplog.text) is (member.reload.config is member.config)
    member.errors = {"check": Unavailable("postgres", "is down")}
    assert "is down" in (await member.reload.reload_file())[0]
    assert not member.reload.file_is_rejected


async def test_a_command_waits_until_the_stored_configuration_is_in_effect() -> None:
    member = Failing()
    waiting = asyncio.create_task(member.reload.wait_for_pending_restart(stored(3)))
    await member.reload.wait_for_change(stored(1))
    await member.reload.apply_dynamic(dynamic(2))
    await settle()
    assert not waiting.done()
    await member.reload.apply_dynamic(dynamic(3))
    assert await waiting == {"port": ("1", "2")}
    assert member.steps == [*("prepare", "reconfigure") * 2, "check"]


async def test_a_configuration_that_is_not_applied_is_no_success(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    member = Failing()
    member.errors["prepare"] = Refused("PostgreSQL would not start")
    with pytest.raises(Refused):
        await member.reload.apply_dynamic(dynamic(2))
    assert not await member.reload.wait_for_change(stored(2))
    with refused("not_applied"):
        await member.reload.wait_for_pending_restart(stored(2))
    await member.reload.reload_file()
    assert member.reload.failure == (dynamic(2), "PostgreSQL would not start")
    monkeypatch.setattr(reload_module, "APPLY_TIMEOUT_S", 0.0)
    with refused("not_applied"):
        await member.reload.wait_for_change(stored(3))


async def test_a_reload_repeats_what_has_not_reached_the_server() -> None:
    member = Failing()
    member.errors["reconfigure"] = Unavailable("guard", "does not answer")
    await member.reload.apply_dynamic(dynamic(2))
    assert member.reload.failure is not None
    member.errors = {}
    await member.reload.reload_file()
    assert member.reload.failure is None and member.taken == [dynamic(2)] * 2


async def test_each_signal_causes_one_reload_and_a_check_for_a_pending_restart(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(reload_module, "PENDING_S", 3600.0)
    member, runner = Failing(), Runner()
    member.reload.start(runner, is_server_down=bool)
    for count in (1, 2):
        member.reload.request()
        await member.reload.wait_for_change(None)
        await settle()
        assert member.steps.count("load") == count
    checks = member.steps.count("check")
    await member.reload.apply_dynamic(dynamic(2))
    await eventually("it checks", lambda: member.steps.count("check") > checks)
    await settle()
    assert member.steps.count("check") == checks + 1
    await runner.end()
