"""Reports the failures of tasks that nobody awaits, and whose owner has no `Work` for them.

The reports go to the event loop's exception handler. In an agent, `Runner.report_failed_tasks`
makes findings of them; in a command, asyncio logs them.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine

from pgregent.core.errors import Refused

FAILED_WORK = "pgregent_work"
"""The key of the work's name in the exception handler's context."""
HANGS_AFTER_S = 1800.0
RESTART_AFTER_S = 1.0


def report_failure(name: str, error: BaseException) -> None:
    """Pass an error to the loop's exception handler. `name` is the subject of a sentence."""
    context = {"message": f"{name} has failed", "exception": error, FAILED_WORK: name}
    asyncio.get_running_loop().call_exception_handler(context)


def start_task(
    name: str, work: Coroutine[None, None, None], *, hangs_after: float = HANGS_AFTER_S
) -> asyncio.Task[None]:
    """Run `work` once. Report its exception, and each `hangs_after` seconds for which it runs."""
    loop = asyncio.get_running_loop()

    def report_hang() -> None:
        nonlocal timer
        report_failure(name, Refused(f"it hangs, and has not ended within {hangs_after:g} s"))
        timer = loop.call_later(hangs_after, report_hang)

    def report_end(task: asyncio.Task[None]) -> None:
        if timer is not None:
            timer.cancel()
        if not (task.cancelled() or task.cancelling()) and (error := task.exception()):
            report_failure(name, error)

    timer = loop.call_later(hangs_after, report_hang) if hangs_after < math.inf else None
    task = loop.create_task(work)
    task.add_done_callback(report_end)
    return task


def start_lasting_task(name: str, work: Callable[[], Awaitable[None]]) -> asyncio.Task[None]:
    """Run `work` until it returns. Report each of its exceptions, and then start it again."""

    async def run() -> None:
        while True:
            try:
                return await work()
            except Exception as error:
                if task.cancelling():
                    raise
                report_failure(name, error)
            await asyncio.sleep(RESTART_AFTER_S)

    task = asyncio.create_task(run())
    return task
