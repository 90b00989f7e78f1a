"""One kind of background work: when its next turn is due, and how its last one has ended."""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from pgregent.common.periodic.status import FAILING, HANGING, IDLE, RUNNING, WAITING, WorkStatus
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.common.utilities.repeated_work import Attempts
from pgregent.core.backoff import Backoff, shortened
from pgregent.core.errors import Refused, Unavailable

EXPECTED_ERRORS = (Refused, Unavailable, OSError)
"""Any other exception is a bug."""
USUAL_PAUSES = Backoff(first=1.0, limit=30.0)
NO_PAUSES = Backoff(first=0.0, limit=0.0)
"""For work that must react to events at once. Its usual wait then spaces the attempts."""

Turn = Callable[[], Awaitable[object]]

log = logging.getLogger("pgregent")


class ReportedElsewhere(Exception):
    """A turn has failed, but another finding reports that if it lasts. No pause follows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkPlan:
    """All times are seconds. A turn fails by raising an exception."""

    name: str
    """The subject of a sentence, such as "checking the locales"."""
    interval: float = 0.0
    delay: float = 0.0
    """The first turn waits this long, also after a cancellation."""
    time_limit: float = 120.0
    """A turn hangs if it neither ends nor notes progress for this long."""
    backoff: Backoff = USUAL_PAUSES
    """After a failure, these pauses take the place of the interval."""
    report_after: float = 300.0
    """How long the work has to keep failing until that is reported. A bug is reported at once."""
    is_retried: bool = True
    """If False, the first failure is reported, and no pause follows it."""
    has_own_finding: bool = False
    """True if the owner reports the failures that are no bugs."""
    is_excused: Callable[[], bool] = bool
    """True while another finding explains why the work is Unavailable."""


class Work:
    """At most one turn runs at a time."""

    def __init__(self, plan: WorkPlan) -> None:
        self.plan = plan
        self._task: asyncio.Task[None] | None = None
        self._attempts = Attempts(plan.backoff if plan.is_retried else NO_PAUSES)
        self._started_at = -math.inf
        self._not_before: float | None = None
        self._active_at: float | None = None
        """When the running turn began, or last noted progress."""
        self._ended: tuple[float, float] | None = None
        """When the last turn ended, and how long it took."""
        self._excuse = ""
        self._has_bug = False
        self._logged: tuple[int, str] | None = None

    @property
    def is_running(self) -> bool:
        return self._active_at is not None

    @property
    def has_failed(self) -> bool:
        return bool(self._attempts.error)

    @property
    def pause_left(self) -> float:
        """Seconds until a failed turn may be repeated."""
        return self._attempts.pause_left

    def is_due(self, interval: float | None = None) -> bool:
        """True if the plan's interval, or this one, has passed since the last turn began."""
        if self._not_before is None:
            self._not_before = now() + self.plan.delay
        if self.is_running or self.pause_left or now() < self._not_before:
            return False
        interval = self.plan.interval if interval is None else interval
        return self.has_failed or now() - self._started_at >= interval

    def make_due(self, *, after: float = 0.0) -> None:
        """Let the next turn be due after so many seconds, whatever the interval."""
        self._started_at = -math.inf
        self._not_before = now() + after

    def start[**P](
        self, turn: Callable[P, Awaitable[object]], *args: P.args, **kwargs: P.kwargs
    ) -> None:
        """Start a turn in the background, unless one runs, or the work pauses after a failure."""
        if not (self.is_running or self.pause_left):
            self._started_at = self._active_at = now()
            self._task = asyncio.create_task(self._run(partial(turn, *args, **kwargs)))

    def start_if_due[**P](
        self, turn: Callable[P, Awaitable[object]], *args: P.args, **kwargs: P.kwargs
    ) -> None:
        if self.is_due():
            self.start(turn, *args, **kwargs)

    async def run(self, turn: Turn) -> None:
        """Like `start`, but wait for the turn's end. Cancelling this cancels the turn."""
        self.start(turn)
        if self._task is not None and self.is_running:
            await self._task

    @contextmanager
    def attempt(self) -> Generator[None]:
        """Record one round of a turn that is a loop like a turn, and suppress its exception."""
        began = now()
        failure: Exception | None = None
        try:
            yield
        except Exception as error:
            if asyncio.current_task() is not self._task:
                raise  # A failing clean-up has hidden the cancellation.
            failure = error
        self._ended = now(), now() - began
        self.note_progress()
        self.note_result(failure)

    def note_progress(self) -> None:
        """Count the running turn's time limit from now."""
        if self.is_running:
            self._active_at = now()

    def forget_failures(self) -> None:
        self._attempts.reset()
        self._excuse = ""
        self._has_bug = False

    def withdraw(self) -> None:
        """Forget the failures of work that is no longer needed, but let a running turn end."""
        if not self.is_running:
            self.forget_failures()

    @property
    def task(self) -> asyncio.Task[None] | None:
        """The task of the running or the last turn."""
        return self._task

    def cancel(self) -> None:
        """Cancel the running turn, and begin again, because the work is not needed for now."""
        if self._task is not None:
            self._task.cancel()
        self._task = self._active_at = self._not_before = None
        if not self.plan.is_retried:
            self._logged = None
        self._started_at = -math.inf
        self.forget_failures()

    async def _run(self, turn: Turn) -> None:
        began = now()
        failure: Exception | None = None
        try:
            await turn()
        except Exception as error:
            failure = error
        finally:
            # After a cancellation, the next turn may have begun already.
            if is_current := asyncio.current_task() is self._task:
                self._active_at = None
        if is_current:
            self._ended = now(), now() - began
            self.note_result(failure)

    def note_result(self, error: BaseException | None) -> None:
        """Record a failure, or with None a success."""
        if error is None:
            if self._is_reported:
                log.info("%s works again", self.plan.name)
                self._logged = None
            self.forget_failures()
        elif self._is_excused(error):
            self.forget_failures()
            self._excuse = shortened(str(error))
        else:
            self._excuse = ""
            self._has_bug = not isinstance(error, EXPECTED_ERRORS)
            name = type(error).__name__
            # Anybody may read the findings, and an unexpected exception's text could hold a secret.
            text = f"a bug in pgregent: {name}" if self._has_bug else str(error) or name
            self._attempts.note_failure(text)
            self._log_failure(error)

    def _is_excused(self, error: BaseException) -> bool:
        if isinstance(error, Unavailable):
            return self.plan.is_excused()
        return isinstance(error, ReportedElsewhere)

    def _log_failure(self, error: BaseException) -> None:
        """Log a failure once, and once more when it is reported."""
        level = logging.WARNING if self._is_reported else logging.INFO
        level = logging.ERROR if self._has_bug else level
        text = self._attempts.error
        if (level, text) != self._logged:
            self._logged = level, text
            cause = error if self._has_bug else None
            failed = "has failed, and is retried" if self.plan.is_retried else "has failed"
            log.log(level, "%s %s: %s", self.plan.name, failed, text, exc_info=cause)

    @property
    def _is_reported(self) -> bool:
        after = self.plan.report_after if self.plan.is_retried else 0.0
        return self._has_bug or self._attempts.has_failed_for(after)

    @property
    def _hangs(self) -> bool:
        active_at = self._active_at
        return active_at is not None and now() - active_at > time_limit(self.plan.time_limit)

    @property
    def trouble(self) -> str:
        """A sentence for a finding if the work hangs or keeps failing; otherwise empty."""
        if self._hangs:
            limit = time_limit(self.plan.time_limit)
            return f"{self.plan.name} hangs: it has made no progress for over {limit:g} s"
        if self._is_reported:
            failed = "keeps failing" if self.plan.is_retried else "has failed"
            return f"{self.plan.name} {failed}: {self._attempts.report}"
        return ""

    @property
    def is_left_to_owner(self) -> bool:
        """True if the owner's finding has the present trouble."""
        return self.plan.has_own_finding and not (self._has_bug or self._hangs)

    @property
    def status(self) -> WorkStatus:
        ended_at, took = self._ended or (None, None)
        return WorkStatus(
            name=self.plan.name,
            state=self._state,
            ended_ago=None if ended_at is None else round(now() - ended_at, 1),
            took=None if took is None else round(took, 3),
            error=self._attempts.error or self._excuse,
        )

    @property
    def _state(self) -> str:
        if self._hangs:
            return HANGING
        if self.has_failed:
            return FAILING
        if self._excuse:
            return WAITING
        return RUNNING if self.is_running else IDLE
