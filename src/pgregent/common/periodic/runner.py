"""Knows all background work of an agent, repeats the periodic part, and reports its trouble."""

import asyncio
import math
from collections.abc import Callable
from typing import Any

from pgregent.common.periodic.status import WorkStatus
from pgregent.common.periodic.tasks import FAILED_WORK
from pgregent.common.periodic.work import NO_PAUSES, USUAL_PAUSES, Turn, Work, WorkPlan
from pgregent.common.utilities.asyncio_tasks import aligned
from pgregent.core.errors import Bug
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import WORK_FAILING

STEADY_S = 60.0
"""Seconds for which a lasting task has to run again, until its earlier end is forgotten."""
FAILED_TASK_S = 3600.0
"""Seconds for which the failure of a single task is reported."""
END_S = 0.5
"""Seconds for which an agent that exits waits for its cancelled work."""


class Runner:
    def __init__(self) -> None:
        self.work: list[Work] = []
        self._loops: list[asyncio.Task[None]] = []
        self._at_end: list[Callable[[], None]] = []

    def add(self, plan: WorkPlan) -> Work:
        """Return work whose owner starts the turns, and cancels them."""
        self.work.append(work := Work(plan))
        return work

    def repeat(self, plan: WorkPlan, turn: Turn, wait: Turn | None = None) -> Work:
        """Repeat the turn until `end`. If given, `wait` takes the place of the interval."""
        work = self.add(plan)
        self._loops.append(asyncio.create_task(_repeat(work, turn, wait)))
        return work

    def keep_running(self, name: str, task: Turn) -> None:
        """Run a task that waits for events until `end`. If it ends earlier, start it again."""

        async def turn() -> None:
            steady = asyncio.get_running_loop().call_later(STEADY_S, work.forget_failures)
            try:
                await task()
            finally:
                steady.cancel()
            raise Bug("the task has ended")

        work = self.repeat(WorkPlan(name=name, time_limit=math.inf, report_after=0.0), turn)

    def report_failed_tasks(self) -> None:
        """Make findings of what `tasks` reports in this event loop."""
        failed: dict[str, tuple[Work, asyncio.TimerHandle]] = {}

        def handle(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
            if (name := context.get(FAILED_WORK)) is None:
                loop.default_exception_handler(context)
                return
            if name in failed:
                work, timer = failed[name]
                timer.cancel()
            else:
                work = self.add(WorkPlan(name=name, is_retried=False))
            work.note_result(context["exception"])
            failed[name] = work, loop.call_later(FAILED_TASK_S, work.cancel)

        asyncio.get_running_loop().set_exception_handler(handle)

    def at_end(self, callback: Callable[[], None]) -> None:
        self._at_end.append(callback)

    async def end(self) -> None:
        """Cancel the work of `repeat` and `keep_running`, and call the callbacks of `at_end`."""
        turns = [work.task for work in self.work if work.task is not None]
        for loop in self._loops:
            loop.cancel()
        for callback in self._at_end:
            callback()
        if cancelled := [task for task in (*self._loops, *turns) if task.cancelling()]:
            await asyncio.wait(cancelled, timeout=END_S)

    @property
    def problems(self) -> tuple[Problem, ...]:
        return tuple(
            Problem(kind=WORK_FAILING, text=text)
            for work in self.work
            if (text := work.trouble) and not work.is_left_to_owner
        )

    @property
    def statuses(self) -> tuple[WorkStatus, ...]:
        return tuple(sorted((work.status for work in self.work), key=lambda one: one.name))


async def _repeat(work: Work, turn: Turn, wait: Turn | None) -> None:
    await asyncio.sleep(work.plan.delay)
    while not _is_cancelled():  # A turn's failing clean-up can hide the cancellation.
        try:
            await work.run(turn)
            if work.has_failed and work.plan.backoff != NO_PAUSES:
                await asyncio.sleep(work.pause_left)
            elif wait is None:
                await asyncio.sleep(aligned(work.plan.interval))
            else:
                await wait()
        except (Exception, asyncio.CancelledError) as error:
            if _is_cancelled():
                raise
            work.note_result(error)
            await asyncio.sleep(work.pause_left or USUAL_PAUSES.first)


def _is_cancelled() -> bool:
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0
