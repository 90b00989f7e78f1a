"""Tests that an operator learns of a task that fails or hangs although nobody awaits it."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from pgregent.common.periodic import runner as runner_module
from pgregent.common.periodic import tasks
from pgregent.common.periodic.runner import Runner
from pgregent.member.agent.execute import spawn
from tests.rigs.background_work import findings
from tests.rigs.waiting import eventually


@pytest.fixture
async def runner() -> AsyncIterator[Runner]:
    made = Runner()
    made.report_failed_tasks()
    yield made
    asyncio.get_running_loop().set_exception_handler(None)


async def fail() -> None:
    raise KeyError("a secret")


async def hang() -> None:
    await asyncio.Event().wait()


async def test_an_exception_is_a_finding_without_its_text(runner: Runner) -> None:
    running: set[asyncio.Task[None]] = set()
    spawn(running, fail())
    spawn(running, fail())
    await asyncio.wait(running)
    assert len(runner.problems) == 1
    assert "KeyError" in findings(runner) and "secret" not in findings(runner)


async def test_the_finding_ends(runner: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner_module, "FAILED_TASK_S", 0.0)
    tasks.report_failure("sweeping", KeyError())
    assert runner.problems
    await eventually("it has ended", lambda: not runner.problems)


async def test_a_hang_is_a_finding(runner: Runner) -> None:
    task = tasks.start_task("sweeping", hang(), hangs_after=0.001)
    await eventually("it is reported", lambda: "hangs" in findings(runner))
    task.cancel()


async def test_no_other_end_or_error_is_a_finding(runner: Runner) -> None:
    ended = [tasks.start_task("sweeping", work) for work in (hang(), asyncio.sleep(0))]
    await asyncio.sleep(0)
    ended[0].cancel()
    await asyncio.wait(ended)
    asyncio.get_running_loop().call_exception_handler({"message": "a client has hung up"})
    assert not runner.problems


async def test_a_lasting_task_is_started_again(
    runner: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tasks, "RESTART_AFTER_S", 0.0)
    rounds = [fail(), asyncio.sleep(0)]
    await tasks.start_lasting_task("sweeping", lambda: rounds.pop(0))
    assert not rounds and runner.problems


async def test_a_failing_clean_up_does_not_restart_a_cancelled_task(runner: Runner) -> None:
    async def work() -> None:
        try:
            await hang()
        finally:
            await fail()

    task = tasks.start_lasting_task("sweeping", work)
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(KeyError):
        await task
    assert not runner.problems


async def test_a_lasting_task_that_keeps_failing_is_no_busy_loop(runner: Runner) -> None:
    starts: list[None] = []

    async def work() -> None:
        starts.append(None)
        await fail()

    task = tasks.start_lasting_task("sweeping", work)
    for _ in range(50):
        await asyncio.sleep(0)
    task.cancel()
    assert len(starts) == 1


async def test_another_failure_prolongs_the_finding(
    runner: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    for seconds in (0.0, 3600.0):
        monkeypatch.setattr(runner_module, "FAILED_TASK_S", seconds)
        tasks.report_failure("sweeping", KeyError())
    for _ in range(5):
        await asyncio.sleep(0)
    assert len(runner.problems) == 1


async def test_a_task_that_has_ended_is_not_reported_as_hanging(runner: Runner) -> None:
    await tasks.start_task("sweeping", asyncio.sleep(0), hangs_after=0.05)
    later = tasks.start_task("dusting", hang(), hangs_after=0.05)
    await eventually("the other one is reported", lambda: "dusting" in findings(runner))
    later.cancel()
    assert len(runner.problems) == 1
