"""A backup test gives way to work that brings data back. These tests need no server."""

import asyncio

import pytest

from pgregent.member.server.datadir import running_test
from pgregent.member.server.datadir.running_test import RunningTest
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.timeout(LIMIT_S)


class Copy:
    """The work of a test, which runs until it is cancelled, and then has to remove its copy."""

    def __init__(self) -> None:
        self.is_made, self.is_being_removed, self.may_go = (asyncio.Event() for _ in range(3))
        self.is_removed = False

    async def work(self) -> None:
        self.is_made.set()
        try:
            await asyncio.Event().wait()
        finally:
            self.is_being_removed.set()
            await self.may_go.wait()
            self.is_removed = True

    async def start(self, running: RunningTest) -> asyncio.Task[None]:
        test = asyncio.create_task(running.run(self.work))
        await self.is_made.wait()
        return test

    async def is_removed_for_other_work(self, running: RunningTest) -> bool:
        async with running.excluded():
            return self.is_removed


async def passing() -> str:
    return "passed"


async def test_no_test_begins_until_all_other_work_has_ended_or_failed() -> None:
    running = RunningTest()
    assert await running.run(passing) == "passed"
    with pytest.raises(OSError):
        async with running.excluded():
            async with running.excluded():
                pass
            with refused("cancelled"):
                await running.run(passing)
            raise OSError
    assert await running.run(passing) == "passed"


async def test_each_other_work_waits_until_the_test_has_removed_its_copy() -> None:
    running, copy = RunningTest(), Copy()
    test = await copy.start(running)
    first = asyncio.create_task(copy.is_removed_for_other_work(running))
    await copy.is_being_removed.wait()
    second = asyncio.create_task(copy.is_removed_for_other_work(running))
    asyncio.get_running_loop().call_soon(copy.may_go.set)
    assert await asyncio.gather(first, second) == [True, True]
    with refused("cancelled"):
        await test


async def test_a_clean_up_that_hangs_does_not_block_other_work(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(running_test, "_CLEAN_UP_S", 0.01)
    running, copy = RunningTest(), Copy()
    test = await copy.start(running)
    assert not await copy.is_removed_for_other_work(running)
    copy.may_go.set()
    with refused("cancelled"):
        await test


async def test_the_cancellation_of_the_caller_ends_the_test_and_is_no_refusal() -> None:
    running, copy = RunningTest(), Copy()
    test = await copy.start(running)
    copy.may_go.set()
    test.cancel()
    await asyncio.wait({test})
    assert test.cancelled() and copy.is_removed


async def test_other_work_begins_at_once_on_a_member_that_has_never_run_a_test() -> None:
    assert not await Copy().is_removed_for_other_work(RunningTest())
