"""Has the guard use the watchdog device that the configuration requires."""

import time
from pathlib import Path

from pgregent.adapters.postgres.process.guard_client import Guard
from pgregent.core.errors import Unavailable

SHORTEST = 2
"""Seconds after which the device resets the machine of a guard that hangs, if it can."""
LEFT_OF_LEASE = 2
"""Seconds of the lease that must be left for renewing the guard's deadline."""
RETRY_AFTER = 10.0


class Watchdog:
    """Some devices refuse short timeouts: Intel's need 3 s or 5 s. The timeout is taken off the
    `lease`, so that limits it."""

    def __init__(self, lease: float) -> None:
        self._longest = max(SHORTEST, int(lease) - LEFT_OF_LEASE)
        self._guard: Guard | None = None
        self._timeout = 0
        self._tried_at = float("-inf")
        self.failure = ""
        """Why the device cannot be used, and the remedy; empty if it can, or none is required."""

    async def use(self, guard: Guard, device: Path | None, *, at_once: bool = False) -> None:
        """Try the device, unless this guard uses it already. After a failure, this waits for
        RETRY_AFTER unless `at_once`."""
        if guard is not self._guard:
            self._guard, self._timeout, self._tried_at = guard, 0, float("-inf")
        due = at_once or time.monotonic() - self._tried_at >= RETRY_AFTER
        if device is None or self._timeout or not due:
            return
        self._tried_at, reason = time.monotonic(), ""
        for timeout in range(SHORTEST, self._longest + 1):
            try:
                await guard.watch(device, timeout)
            except Unavailable as error:
                reason = error.reason
            else:
                self._timeout, self.failure = timeout, ""
                return
        self.failure = _unusable(device, reason, self._longest)

    async def require(self, guard: Guard, device: Path | None) -> None:
        """Raises Unavailable if the device cannot be used now."""
        await self.use(guard, device, at_once=True)
        if self.failure:
            raise Unavailable("watchdog", self.failure)

    def before_reset(self, deadline: float | None) -> float | None:
        """The guard's own deadline: a guard that hangs leaves the rest to the device."""
        return max(0.0, deadline - self._timeout) if deadline else deadline


def _unusable(device: Path, reason: str, longest: int) -> str:
    return (
        f"its watchdog {device} cannot be used ({reason}): repair it, or raise pgregent.lease if "
        f"it needs a timeout above {longest} s"
    )
