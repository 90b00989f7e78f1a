"""One authenticated connection of the peer channel, which notices when it is stuck."""

import asyncio
import contextlib
import math
import time
from collections.abc import Callable, Collection

from pgregent.common.adapters.peers import auth, timers
from pgregent.common.adapters.peers.auth import Role
from pgregent.common.adapters.peers.websocket import Wire


class Link:
    """One authenticated connection."""

    def __init__(
        self,
        role: Role,
        name: str,
        wire: Wire,
        session: tuple[auth.Direction, auth.Direction],
        *,
        key: bytes,
        find_better_key: Callable[[], bytes | None] = lambda: None,
        is_being_replaced: Callable[[], bool] = lambda: False,
    ) -> None:
        self.key = key
        self.find_better_key = find_better_key
        """Returns the key with which the dialer should replace this connection, if any."""
        self.is_being_replaced = is_being_replaced
        """Returns whether the other end may have a newer connection from the dialer."""
        self.role = role
        self.name = name
        """The name of the other end, which has the `role`."""
        self.wire = wire
        self.signer, self.verifier = session
        self.unsent = asyncio.Event()
        """Set while the latest payload has yet to be sent."""
        self.over = asyncio.Event()
        self.reason = ""
        """Why the link is `over`."""
        self.received_at = time.monotonic()
        self.needs_repeats = False
        self.sending_since = math.inf
        self.task = asyncio.current_task()
        self._alarm: asyncio.Timeout | None = None

    def note_receipt(self) -> None:
        """Note that a frame has arrived, so that the link is not stuck."""
        self.received_at = time.monotonic()
        if self._alarm is not None and not self._alarm.expired():
            self._alarm.reschedule(asyncio.get_running_loop().time() + self.stuck_in())

    async def wait_unless_stuck(self, tasks: Collection[asyncio.Task[None]]) -> None:
        """Wait for the end of the tasks, or until the link may be stuck. Each frame puts that off,
        so a working link causes no wake-ups of its own."""
        alarm = self._alarm = asyncio.timeout(self.stuck_in())
        try:
            with contextlib.suppress(TimeoutError):
                async with alarm:
                    await asyncio.wait(tasks)
        finally:
            if self._alarm is alarm:
                self._alarm = None

    def stuck_in(self) -> float:
        """Return the seconds until the link counts as stuck in either direction; at most 0 if it
        is."""
        if self.wire.is_backing_off() or self.find_better_key():
            return 0.0
        return self.received_at + timers.STUCK_AFTER_S - time.monotonic()
