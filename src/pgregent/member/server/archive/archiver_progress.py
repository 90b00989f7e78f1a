"""Judges PostgreSQL's archiver by its counters. `now` is in seconds on the monotonic clock."""

import math
from dataclasses import replace

from pgregent.common.utilities.repeated_work import Attempts
from pgregent.core.backoff import Backoff
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING
from pgregent.postgres.datadir import server_log
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries.archive import Status
from pgregent.postgres.wal.segment_files import extra_time

FAILING_AFTER = 5.0
STALLED_AFTER = 60.0
"""Seconds without archiving progress before a report: if the archiver counts failures, and if it
does not (its command hangs, or is not found)."""
WAKE_PAUSES = Backoff(first=10.0, limit=60.0, steady=6)
"""Before a failing archiver is woken again. On its own it waits for a minute."""
SWITCH_EVERY = 2.0
COUNTED_WITHIN = 1.0
"""Seconds after which the counters show a success. PostgreSQL 14 is up to half a second late."""

FAILING = Problem(
    kind=ARCHIVE_FAILING,
    text="WAL archiving is failing, so pg_wal grows and backups lack the newest changes",
)
STALLED = Problem(
    kind=ARCHIVE_FAILING,
    text="no WAL has been archived for over a minute although segments are ready: archive_command "
    "hangs, is not found or is not set",
)


def with_log(problem: Problem, instance: Instance) -> Problem:
    """Add where the reason is. This reads a file."""
    return replace(problem, text=f"{problem.text}; see {server_log.location(instance)}")


def has_archiver(status: Status) -> bool:
    """True if the server runs an archiver. A standby does so only with archive_mode = always."""
    return status.mode == "always" or (status.mode == "on" and status.timeline > 0)


class ArchiverProgress:
    """Remembers since when the archiver of one postmaster has had work, but done none."""

    def __init__(self) -> None:
        self._archived_count: int | None = None
        self._progress_at = -math.inf
        self._wakes = Attempts(WAKE_PAUSES)
        self._switched_at = -math.inf
        self.problem: Problem | None = None

    def note(self, status: Status, now: float, *, has_work: bool) -> None:
        """Update `problem` from the archiver's present counters."""
        if status.archived_count != self._archived_count or not has_work:
            self._archived_count = status.archived_count
            self._progress_at = now
            self._wakes.reset()
        if status.failing_on and not self.is_recent(now):
            self.problem = FAILING
        elif now - self._progress_at > STALLED_AFTER + extra_time(status.segment_size):
            self.problem = STALLED
        else:
            self.problem = None

    def is_recent(self, now: float) -> bool:
        """True if the archiver has just archived a file, or had nothing to do."""
        return now - self._progress_at <= FAILING_AFTER

    def take_wake(self) -> bool:
        """True if the caller is to wake a failing archiver now. A pause follows."""
        if self.problem != FAILING or self._wakes.pause_left:
            return False
        self._wakes.note_failure(FAILING.text)
        return True

    def take_switch(self, now: float) -> bool:
        """True if the caller is to give an idle archiver a segment now. A pause follows."""
        if now - self._switched_at <= SWITCH_EVERY or now - self._progress_at <= COUNTED_WITHIN:
            return False
        self._switched_at = now
        return True
