"""Backs off the work that an adapter repeats by itself. `core/retries.py` does that for effects."""

import time

from pgregent.core.backoff import Backoff, next_attempt_at, shortened
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import WORK_FAILING


class Attempts:
    """The failures in a row of one kind of work."""

    def __init__(self, backoff: Backoff) -> None:
        self._backoff = backoff
        self._failures = 0
        self._since = self._lasted = self._due = self._due_epoch = 0.0
        self.error = ""
        """Why the last attempt failed; empty if it did not."""

    def note_failure(self, error: object) -> None:
        """Begin the pause before the next attempt."""
        now = time.monotonic()
        if not self._failures:
            self._since = now
        self._failures += 1
        pause = self._backoff.pause(self._failures)
        self._lasted = now - self._since
        self._due = now + pause
        self._due_epoch = time.time() + pause
        self.error = shortened(str(error))

    def reset(self) -> None:
        """End the pauses, because the work has succeeded or has another target."""
        self._failures = 0
        self._lasted = 0.0
        self._due = 0.0
        self.error = ""

    @property
    def pause_left(self) -> float:
        """Seconds until the next attempt; 0 if it is due."""
        return max(0.0, self._due - time.monotonic())

    @property
    def report(self) -> str:
        """The last error, and the time of the next attempt."""
        return self.error + (next_attempt_at(self._due_epoch) if self.pause_left else "")

    def has_failed_for(self, seconds: float) -> bool:
        """True if that much time lies between the first and the last failure in a row."""
        return self._failures > 0 and self._lasted >= seconds

    def problems(self, work: str, *, after: float = 5.0) -> tuple[Problem, ...]:
        """The warning, once the work has kept failing for `after` seconds."""
        if not self.has_failed_for(after):
            return ()
        return (Problem(kind=WORK_FAILING, text=f"{work} keeps failing: {self.report}"),)
