"""Tests when real agents with real servers run the scripts under `postgresql.callbacks`."""

import asyncio
import json
import os
import signal
import stat
from typing import Any

import pytest

from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.agents import Agent, Agents

ACTIONS = ("on_start", "on_stop", "on_role_change", "on_reload", "on_restart")


@pytest.fixture
def agents(agents: Agents, monkeypatch: pytest.MonkeyPatch) -> Agents:
    monkeypatch.setenv("PATRONI_SUPERUSER_PASSWORD", "one")
    monkeypatch.setenv("PATRONI_LOG_LEVEL", "debug")
    return agents


def start(agents: Agents, name: str, *actions: str, waited_for: bool = False) -> Agent:
    """Start an agent whose scripts append their arguments to a file."""
    script = agents.root / f"{name}.sh"
    calls_file, environ = agents.root / f"{name}.calls", agents.root / f"{name}.environ"
    script.write_text(f'#!/bin/sh\nenv > {environ}\necho "$@" >> {calls_file}\n')
    script.chmod(stat.S_IRWXU)
    postgresql: dict[str, Any] = {"callbacks": dict.fromkeys(actions or ACTIONS, str(script))}
    if waited_for:
        # Each notes the state of PostgreSQL at its end. A failure of before_stop changes nothing.
        state = f"{agents.bin_dir}/pg_controldata {agents.root}/{name}/data | grep -o 'in [ap]r.*'"
        for key, code in (("pre_promote", 0), ("before_stop", 1)):
            postgresql[key] = f'sh -c "sleep 0.3; {script} {key} $({state}); exit {code}"'
    return agents.start(
        name,
        free_port(),
        postgresql,
        local={"path": str(agents.root / "dcs.sqlite")},
    )


async def wait_for_calls(agents: Agents, name: str, *expected: str) -> None:
    calls_file = agents.root / f"{name}.calls"
    try:
        await pg.eventually(
            f"{name}: {expected}",
            lambda: calls_file.exists() and calls_file.read_text().splitlines() == list(expected),
        )
    except AssertionError:
        raise AssertionError(calls_file.read_text() if calls_file.exists() else "no call") from None


async def test_a_restart_is_neither_stop_nor_start(agents: Agents) -> None:
    first = start(agents, "n1")
    await wait_for_calls(agents, "n1", "on_start primary demo")
    assert await first.post("/restart") == (200, "restarted successfully")
    await wait_for_calls(agents, "n1", "on_start primary demo", "on_restart primary demo")
    first.process.send_signal(signal.SIGINT)
    before = ("on_start primary demo", "on_restart primary demo")
    await wait_for_calls(agents, "n1", *before, "on_stop primary demo")


async def test_a_failed_callback_is_a_finding_until_a_reload(agents: Agents) -> None:
    first = start(agents, "n1", "on_start", "on_restart")
    await wait_for_calls(agents, "n1", "on_start primary demo")

    async def is_reported() -> bool:
        return "work_failing" in json.dumps(await first.status())

    async def is_quiet() -> bool:
        return not await is_reported()

    assert await is_quiet()
    (agents.root / "n1.sh").write_text("#!/bin/sh\nexit 3\n")
    await first.post("/restart")
    await pg.eventually("the finding", is_reported)
    first.process.send_signal(signal.SIGHUP)
    await pg.eventually("the finding ends", is_quiet)


async def wait_for_check(agent: Agent, path: str) -> Any:
    async def so() -> bool:
        await agent.status()
        return (await agent.get(path))[0] == 200

    await pg.eventually(path, so)


async def test_start_reload_promotion_and_stop(agents: Agents) -> None:
    first = start(agents, "n1", waited_for=True)
    await wait_for_calls(agents, "n1", "on_start primary demo")
    second = start(agents, "n2", waited_for=True)
    await wait_for_calls(agents, "n2", "on_start replica demo")
    second.process.send_signal(signal.SIGHUP)
    await wait_for_calls(agents, "n2", "on_start replica demo", "on_reload replica demo")
    await wait_for_check(second, "/sync")
    first.process.send_signal(signal.SIGTERM)
    stop = ("before_stop in production", "on_stop primary demo")
    await wait_for_calls(agents, "n1", "on_start primary demo", *stop)
    promotion = ("pre_promote in archive recovery", "on_role_change primary demo")
    before = ("on_start replica demo", "on_reload replica demo", *promotion)
    await wait_for_calls(agents, "n2", *before)
    assert await asyncio.to_thread(first.process.wait, 15) == 0
    second.process.send_signal(signal.SIGINT)
    await wait_for_calls(agents, "n2", *before, *stop)
    environ = (agents.root / "n2.environ").read_text()
    assert "PATRONI_LOG_LEVEL=debug" in environ
    assert "PASSWORD" not in environ


async def test_a_killed_primary_that_cannot_start_is_demoted(agents: Agents) -> None:
    """A script that takes a virtual address away must be called."""
    first = start(agents, "n1", "on_start", "on_role_change")
    await wait_for_calls(agents, "n1", "on_start primary demo")
    with (first.file.parent / "data" / "postgresql.auto.conf").open("a") as file:
        file.write("foo = bar\n")
    os.kill((await first.status())["processes"]["postmaster"], signal.SIGKILL)
    await wait_for_calls(agents, "n1", "on_start primary demo", "on_role_change demoted demo")
