"""A background task that ends before the agent does is a finding."""

import asyncio

from pgregent.daemon.background import BackgroundTasks
from tests.rigs.waiting import eventually


async def test_only_a_lasting_task_that_ends_early_is_reported() -> None:
    async def has_a_bug() -> None:
        raise KeyError

    async def works() -> None:
        await asyncio.Event().wait()

    tasks = BackgroundTasks(has_a_bug(), works(), once=asyncio.sleep(0))
    await eventually("a report", lambda: tasks.problems)
    await tasks.end()
    assert [(one.kind, "has_a_bug" in one.text) for one in tasks.problems] == [
        ("work_failing", True)
    ]
