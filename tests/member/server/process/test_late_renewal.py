"""Tests that a lease renewal causes no warning if the primary has just exited, as in a
switchover."""

import asyncio
import os
import signal
from pathlib import Path

import pytest

from pgregent.common.adapters.clock import BoottimeClock
from pgregent.core.effects import Deadline, Suspend
from pgregent.core.events import Event
from pgregent.core.state import State
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Incarnation
from pgregent.core.types.settings import Settings
from pgregent.member.agent.execute import Executor
from tests.member.server.storage.clone_helpers import member
from tests.rigs.postgresql.trio import RealTrio
from tests.rigs.waiting import until


async def test_only_a_running_server_is_worth_a_warning(
    trio: RealTrio, caplog: pytest.LogCaptureFixture
) -> None:
    n1, clock, confirmed = member(trio, "n1"), BoottimeClock(), list[Event]()
    await trio.make_primary("n1")
    state = State(
        settings=Settings(name="n1"),
        durable=Durable(incarnation=Incarnation(name="n1", id="a")),
        started_at=0.0,
    )
    executor = Executor(n1, clock, confirmed.append, dict, state, upgrades=None)

    async def count_warnings(at: float) -> int:
        caplog.clear()
        before = asyncio.all_tasks()
        executor.start(Deadline(at=at))
        executor.start(Suspend(at, 1))
        await asyncio.wait(asyncio.all_tasks() - before)
        return sum(record.module == "execute" for record in caplog.records)

    assert await count_warnings(float("inf")) == 2  # The guard refuses this time.
    postmaster = n1.processes()[1]
    assert postmaster is not None
    os.kill(postmaster, signal.SIGINT)
    # This wait blocks the event loop, so the agent cannot read the guard's report yet.
    until("the postmaster has exited", lambda: not Path(f"/proc/{postmaster}").exists())
    assert await count_warnings(clock.now() + 600) == 0
    assert not confirmed
