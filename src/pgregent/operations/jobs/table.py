"""Runs an agent's jobs. A job goes on when the command that has started it is killed."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.jobs.messages import JobState

log = logging.getLogger("pgregent")

type Work[T] = Callable[[Callable[[str], None]], Awaitable[T]]
"""Does a job and returns its result. It reports each step to the function that it is given."""

POLL_S = 0.5
"""Seconds for which a request waits for the end of a job."""
WATCHED_FOR_S = 5.0
"""Seconds after its last poll for which a command counts as waiting for its job."""


@dataclass(slots=True, kw_only=True)
class _Job:
    owner: str
    subject: object
    polled_at: float = 0.0
    step: str = ""
    task: asyncio.Task[Any] = field(init=False)

    def show(self, step: str) -> None:
        self.step = step

    def cancel(self) -> None:
        # A second cancellation would interrupt the clean-up after the first.
        if not self.task.cancelling():
            self.task.cancel()


class JobTable:
    """Has at most one job for each key. A job's owner identifies the command that waits for it.

    `cancelled` is the message for a command whose job was cancelled. With `keeps_outcomes`, a
    repeated request gets the same result or error again. Otherwise it starts the job again.
    """

    def __init__(
        self, *, cancelled: str, keeps_outcomes: bool, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._cancelled = cancelled
        self._keeps_outcomes = keeps_outcomes
        self._clock = clock
        self._jobs: dict[str, _Job] = {}

    def owner_of(self, key: str) -> str | None:
        return self._jobs[key].owner if key in self._jobs else None

    def is_running(self, key: str) -> bool:
        """Whether the job has neither ended nor been cancelled."""
        job = self._jobs.get(key)
        return job is not None and not job.task.done() and not job.task.cancelling()

    def is_busy(self, key: str, *, asker: str) -> bool:
        """Whether another command than `asker` is waiting for the job."""
        job = self._jobs.get(key)
        if job is None or job.owner == asker or job.task.done():
            return False
        return self._clock() - job.polled_at < WATCHED_FOR_S

    async def run[T](
        self, key: str, work: Work[T], *, owner: str, subject: object = None
    ) -> JobState[T]:
        """Start the job unless it exists, and `poll` it.

        `subject` is what the command has asked for. A new owner takes over a running job with the
        same subject. Any other job with this key is cancelled, and ends before `work` begins.
        """
        job = self._jobs.get(key)
        if (
            job is None
            or job.subject != subject
            or not (job.owner == owner or self.is_running(key))
        ):
            earlier = job
            job = self._jobs[key] = _Job(owner=owner, subject=subject)
            job.task = asyncio.create_task(_do(work, job, instead_of=earlier))
        job.owner = owner
        job.polled_at = self._clock()
        return await self.poll(key)

    async def poll(self, key: str) -> JobState[Any]:
        """Wait briefly for the end of an existing job, and return its state. Raises the job's own
        error, or Refused if the job was cancelled."""
        job = self._jobs[key]
        await self.wait_briefly(key)
        if not job.task.done():
            return JobState(step=job.step)
        if not self._keeps_outcomes and self._jobs.get(key) is job:
            self.forget(key)
        if job.task.cancelled():
            raise Refused(self._cancelled, "cancelled")
        return JobState(result=job.task.result())

    async def wait_briefly(self, key: str) -> None:
        if key in self._jobs:
            await asyncio.wait({self._jobs[key].task}, timeout=POLL_S)

    def cancel(self, key: str) -> None:
        """Cancel the job, if there is one. It ends when it has cleaned up."""
        if key in self._jobs:
            self._jobs[key].cancel()

    def forget(self, key: str) -> None:
        self._jobs.pop(key, None)


async def _do[T](work: Work[T], job: _Job, *, instead_of: _Job | None) -> T:
    if instead_of is not None:
        instead_of.cancel()
        try:
            await asyncio.wait({instead_of.task})
        except asyncio.CancelledError:
            # The next job waits only for this one, and must not begin during that clean-up.
            await asyncio.wait({instead_of.task})
            raise
    try:
        with file_errors("could not access", name_file=True):
            return await work(job.show)
    except Refused, Unavailable:
        raise
    except Exception:
        # The command may have been killed, and then no request would report the error.
        log.exception("a job has failed because of a defect in pgregent")
        raise
