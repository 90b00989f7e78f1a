"""Tests that the runner keeps work going, whatever a turn does, until the agent ends."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from pgregent.common.periodic import runner as runner_module
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import NO_PAUSES, WorkPlan
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused
from tests.rigs.waiting import eventually

NEVER = 3600.0
QUICK = Backoff(first=0.001, limit=0.001)
SLOW = Backoff(first=NEVER, limit=NEVER)


@pytest.fixture
async def runner() -> AsyncIterator[Runner]:
    made = Runner()
    yield made
    await made.end()


class Turns:
    """Raises these errors, one in each turn."""

    def __init__(self, *errors: BaseException) -> None:
        self.errors = list(errors)
        self.count = 0

    async def __call__(self) -> None:
        self.count += 1
        if self.errors:
            raise self.errors.pop(0)


async def some_time_passes(runner: Runner) -> None:
    other = Turns()
    runner.repeat(WorkPlan(name="other", interval=0.001), other)
    await eventually("other work has had turns", lambda: other.count > 10)


async def test_each_kind_of_pause_is_kept(runner: Runner) -> None:
    delayed, regular, paused = Turns(), Turns(), Turns(Refused("no"))
    retried = Turns(Refused("no"), KeyError())
    runner.repeat(WorkPlan(name="d", delay=NEVER), delayed)
    runner.repeat(WorkPlan(name="c", interval=NEVER), regular)
    runner.repeat(WorkPlan(name="b", backoff=SLOW), paused)
    runner.repeat(WorkPlan(name="a", interval=NEVER, backoff=QUICK), retried)
    await eventually("the failures are over", lambda: retried.count == 3)
    await some_time_passes(runner)
    assert [one.count for one in (delayed, regular, paused, retried)] == [0, 1, 1, 3]
    states = [(one.name, one.state) for one in runner.statuses[:4]]
    assert states == [("a", "idle"), ("b", "failing"), ("c", "idle"), ("d", "idle")]


async def test_work_that_waits_for_events_repeats_a_failure_without_one(runner: Runner) -> None:
    events = asyncio.Queue[None]()
    turns = Turns(Refused("no"))
    runner.repeat(WorkPlan(name="a", backoff=QUICK), turns, events.get)
    await eventually("the retry", lambda: turns.count == 2)
    events.put_nowait(None)
    await some_time_passes(runner)
    assert turns.count == 3


async def test_without_pauses_the_wait_spaces_the_attempts(runner: Runner) -> None:
    events = asyncio.Queue[None]()
    turns = Turns(Refused("no"), Refused("no"))
    runner.repeat(WorkPlan(name="a", backoff=NO_PAUSES), turns, events.get)
    events.put_nowait(None)
    await some_time_passes(runner)
    assert turns.count == 2


async def test_the_end_waits_only_for_the_turns_that_it_has_cancelled(runner: Runner) -> None:
    async def turn() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            cleaned.append(True)

    cleaned: list[bool] = []
    backup, of_server = runner.add(WorkPlan(name="a")), runner.add(WorkPlan(name="b"))
    backup.start(turn)
    of_server.start(turn)
    runner.at_end(backup.cancel)
    await asyncio.sleep(0)
    await runner.end()
    assert (cleaned, of_server.is_running) == ([True], True)
    of_server.cancel()


async def test_a_bug_in_the_wait_or_a_stray_cancellation_is_reported(runner: Runner) -> None:
    turns = Turns()
    runner.repeat(WorkPlan(name="a", backoff=SLOW), turns, Turns(KeyError()))
    runner.repeat(WorkPlan(name="b", backoff=SLOW), Turns(asyncio.CancelledError()))
    await some_time_passes(runner)
    assert (turns.count, len(runner.problems)) == (1, 2)


async def test_no_turn_follows_the_end_even_if_a_clean_up_fails(runner: Runner) -> None:
    turns = Turns()

    async def turn() -> None:
        try:
            await turns()
            await asyncio.Event().wait()
        finally:
            raise Refused("the server is gone")

    runner.repeat(WorkPlan(name="a", backoff=QUICK), turn)
    await eventually("the turn runs", lambda: turns.count)
    await runner.end()
    await some_time_passes(runner)
    assert turns.count == 1


@pytest.mark.parametrize("errors", [(), (Refused("no"),)])
async def test_a_lasting_task_that_ends_is_reported_until_it_runs_steadily(
    runner: Runner, errors: tuple[Exception, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runner_module, "STEADY_S", 0.002)
    monkeypatch.setattr(Backoff, "pause", lambda *_: 0.02)
    first = Turns(*errors)
    reports: list[int] = []

    async def task() -> None:
        reports.append(len(runner.problems))
        await (asyncio.Event().wait() if first.count else first())

    runner.keep_running("watching", task)
    await eventually("it runs steadily", lambda: len(reports) == 2 and not runner.problems)
    assert (reports, runner.statuses[0].state) == ([0, 1], "running")


async def test_the_end_waits_for_the_clean_up_of_cancelled_turns(runner: Runner) -> None:
    steps: list[str] = []

    async def task() -> None:
        try:
            steps.append("began")
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            steps.append("cleaned up")

    runner.keep_running("watching", task)
    runner.at_end(lambda: steps.append("callback"))
    await eventually("the task runs", lambda: steps)
    await runner.end()
    assert steps == ["began", "callback", "cleaned up"]
    await Runner().end()


async def test_the_end_of_the_agent_is_no_failure_of_its_work() -> None:
    runner = Runner()
    began = asyncio.Event()

    async def turn() -> None:
        began.set()
        await asyncio.Event().wait()

    work = runner.repeat(WorkPlan(name="sweeping"), turn)
    await began.wait()
    await runner.end()
    assert not work.has_failed and not runner.problems


async def test_a_wait_that_fails_is_no_bug_and_no_busy_loop(runner: Runner) -> None:
    turns: list[None] = []

    async def turn() -> None:
        turns.append(None)

    async def wait() -> None:
        raise Refused("no room")

    work = runner.repeat(WorkPlan(name="sweeping", backoff=NO_PAUSES), turn, wait)
    for _ in range(50):
        await asyncio.sleep(0)
    assert len(turns) == 1 and work.status.error == "no room" and not runner.problems
