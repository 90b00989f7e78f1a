"""Tests with real agents and servers when a primary is killed, and that each kill is an event."""

import asyncio
import json
import os
import signal
from typing import Any

from tests.rigs.cluster.processes import alive
from tests.rigs.ports import free_port
from tests.rigs.postgresql.agents import Agent, Agents
from tests.rigs.waiting import LIMIT_S, eventually

QUICK = {"suspect_after": 1.0, "lease": 5.0}


def start(agents: Agents, name: str, **postgresql: Any) -> Agent:
    dcs = {"path": str(agents.root / "dcs.sqlite")}
    return agents.start(name, free_port(), postgresql, local=dcs, pgregent=QUICK)


async def wait_passing(agent: Agent, path: str) -> int:
    """Return the postmaster's pid."""

    async def passes() -> bool:
        return (await agent.get(path))[0] == 200

    await eventually(path, passes)
    return (await agent.status())["processes"]["postmaster"]


async def add_successor(agents: Agents, primary: Agent) -> Agent:
    async def could_take_over() -> bool:
        status = await primary.status()
        is_settled = len(status["register"]["rules"]) == 1
        return is_settled and "would take over," in status["if_dies"].get("n1", "")

    standby = start(agents, "n2")
    await eventually("n2 could take over", could_take_over)
    return standby


def kills(agents: Agents, name: str) -> list[str]:
    lines = (agents.root / name / "data.pgregent/events.jsonl").read_text().splitlines()
    return [event["why"] for event in map(json.loads, lines) if event["event"] == "killed"]


async def test_a_hung_primary_is_killed_only_for_a_successor(agents: Agents) -> None:
    first = start(agents, "n1")
    postmaster = await wait_passing(first, "/primary")

    async def is_spared() -> bool:
        assert alive(postmaster)
        return "no standby can take over, so" in json.dumps(await first.status())

    os.kill(postmaster, signal.SIGSTOP)
    await eventually("the agent waits", is_spared)
    os.kill(postmaster, signal.SIGCONT)
    assert await wait_passing(first, "/primary") == postmaster
    assert not kills(agents, "n1")

    second = await add_successor(agents, first)
    os.kill(postmaster, signal.SIGSTOP)
    await wait_passing(second, "/primary")
    assert len(kills(agents, "n1")) == 1


async def test_a_shutdown_kills_a_server_without_progress(agents: Agents) -> None:
    agent = start(agents, "n1", pg_ctl_timeout=8)
    os.kill(await wait_passing(agent, "/primary"), signal.SIGSTOP)
    await agent.stop()
    [why] = kills(agents, "n1")
    assert "pg_ctl_timeout" in why


async def test_the_next_agent_reports_the_kill_of_a_guard_that_is_gone(agents: Agents) -> None:
    first = start(agents, "n1")
    postmaster = await wait_passing(first, "/primary")
    second = await add_successor(agents, first)
    guard = (await first.status())["processes"]["guard"]
    first.process.kill()
    await asyncio.to_thread(first.process.wait, LIMIT_S)
    await wait_passing(second, "/primary")
    await eventually("the guard's kill", lambda: not alive(postmaster))
    os.kill(guard, signal.SIGTERM)
    await eventually("the guard's exit", lambda: not alive(guard))
    first.start_again()
    await wait_passing(first, "/replica")
    [why] = kills(agents, "n1")
    assert "lease" in why
