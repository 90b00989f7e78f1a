"""Runs an agent's background tasks, and reports one that ends before the agent does."""

import asyncio
import logging
from collections.abc import Coroutine
from functools import partial

from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import WORK_FAILING

log = logging.getLogger("pgregent")

Work = Coroutine[None, None, None]


class BackgroundTasks:
    """Starts the `lasting` tasks, which must run until `end`, and one that runs only `once`."""

    def __init__(self, *lasting: Work, once: Work) -> None:
        self._is_ending = False
        self.problems: tuple[Problem, ...] = ()
        """One for each task that has ended too early. Only a restart of the agent repairs that."""
        self._tasks = [asyncio.create_task(once)]
        for work in lasting:
            task = asyncio.create_task(work)
            task.add_done_callback(partial(self._report_end, work.__qualname__))
            self._tasks.append(task)

    async def end(self) -> None:
        self._is_ending = True
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks, timeout=0.5)

    def _report_end(self, name: str, task: asyncio.Task[None]) -> None:
        if self._is_ending:
            return
        text = (
            f"the agent's task {name} has ended unexpectedly: restart the agent with SIGUSR1, "
            "which leaves PostgreSQL running, and report the error in its log as a bug"
        )
        log.error("%s", text, exc_info=None if task.cancelled() else task.exception())
        self.problems += (Problem(kind=WORK_FAILING, text=text),)
