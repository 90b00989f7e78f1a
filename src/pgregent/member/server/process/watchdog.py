"""Sets up the guard's watchdog device, if the configuration requires one, and allows for it in
the guard's deadlines."""

from pathlib import Path

from pgregent.common.utilities.repeated_work import Attempts
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import WatchdogLimits
from pgregent.member.server.process.guard_client import Guard

MIN_TIMEOUT = 2
"""The shortest watchdog timeout in seconds that the guard can feed reliably."""
LEASE_RESERVE = 2
"""Seconds of the lease that must remain for renewing the guard's deadline."""
PAUSES = Backoff(first=2.0, limit=30.0)


class Watchdog:
    """Finds the shortest timeout that the device accepts (Intel's need 3 s or 5 s). The guard uses
    longer ones while the lease has room, and suspends the server when even the shortest would
    outlast the lease. So `lease` limits that timeout."""

    def __init__(self, lease: float) -> None:
        self._max_timeout = max(MIN_TIMEOUT, int(lease) - LEASE_RESERVE)
        self._guard: Guard | None = None
        self._timeout = 0
        self._longest: int | None = None
        self.attempts = Attempts(PAUSES)

    @property
    def failure(self) -> str:
        """Why the device is unusable; empty if it works or none is required."""
        return self.attempts.error

    @property
    def limits(self) -> WatchdogLimits | None:
        """What keeps the device's timeout from following the lease; None if nothing does."""
        if self._guard is not None and self._timeout and not self._guard.adapts_watchdog:
            return WatchdogLimits(longest=self._timeout, kills=True)
        return WatchdogLimits(longest=self._longest) if self._longest else None

    async def set_up(self, guard: Guard, device: Path | None, *, at_once: bool = False) -> None:
        """Set up the device for this guard, if needed. Retry after a pause, or `at_once`."""
        if guard is not self._guard:
            self._guard = guard
            self._timeout = 0
            self._longest = None
            at_once = True
        if device is None or self._timeout or (self.attempts.pause_left and not at_once):
            return
        reason = ""
        for timeout in range(MIN_TIMEOUT, self._max_timeout + 1):
            try:
                await guard.set_watchdog(device, timeout)
            except Unavailable as error:
                reason = error.reason
            else:
                self._timeout = timeout
                self.attempts.reset()
                return
        self.attempts.note_failure(_failure_message(device, reason, self._max_timeout))

    async def require(self, guard: Guard, device: Path | None) -> None:
        """Raise Unavailable if the device cannot be used now."""
        await self.set_up(guard, device, at_once=True)
        if self.failure:
            raise Unavailable("watchdog", self.failure)

    def guard_deadline(self, deadline: float | None, slack: float = 0.0) -> float | None:
        """Return the guard's deadline: early enough that a reset would still come within `slack`
        seconds after `deadline`."""
        return max(0.0, deadline - max(0.0, self._timeout - slack)) if deadline else deadline

    async def set_deadline(
        self, guard: Guard, start: int, at: float | None, grace: float, slack: float
    ) -> None:
        """Send a deadline for the server `start`. Raises Unavailable."""
        deadline = self.guard_deadline(at, slack)
        if at is None or deadline is None:
            await guard.set_deadline(start, None)
            return
        if grace:  # The sessions last as long as without a watchdog.
            grace += at - deadline
        self._longest = await guard.set_deadline(start, deadline, grace, at + slack)


def _failure_message(device: Path, reason: str, longest: int) -> str:
    return (
        f"could not use watchdog {device} ({reason}); repair it, or raise pgregent.lease if "
        f"it needs a timeout above {longest} s; see docs/timeout.md#timers-for-experts"
    )
