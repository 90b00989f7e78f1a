"""Times the periods in which the primary runs, but `default_transaction_read_only` is on."""

from math import inf

from pgregent.core.state import State
from pgregent.core.types.problem_kinds import READ_ONLY
from pgregent.member.history.decisions.stop import Cause, Stop
from pgregent.member.history.decisions.watch import Downtime

NOTICED_WITHIN = 5.0
"""Seconds from a reload until the agent has polled the server, and then read its settings."""


class ReadOnlyWatch:
    """Call `observe` after each step of the core. A period also ends when the server stops or
    hangs, because `DowntimeWatch` records the time from then on."""

    def __init__(self) -> None:
        self._opened_at = inf
        self._stop: Stop | None = None

    def observe(self, state: State) -> Downtime | None:
        """Return the period that the last step has ended, if any."""
        now = state.now
        is_open = state.is_primary and state.server.opened
        self._opened_at = min(self._opened_at, now) if is_open else inf
        if is_open and any(one.kind == READ_ONLY for one in state.postgres.problems):
            if self._stop is None:
                earliest = max(self._opened_at, now - NOTICED_WITHIN)
                self._stop = Stop(earliest=earliest, latest=now, cause=Cause.READ_ONLY)
            return None
        if (stop := self._stop) is None:
            return None
        self._stop = None
        return Downtime(
            at_least=max(0.0, now - NOTICED_WITHIN - stop.latest),
            at_most=now - stop.earliest,
            ended_at=now,
            cause=stop.cause,
        )
