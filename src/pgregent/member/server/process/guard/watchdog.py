"""Drives the watchdog device, which resets the machine if the guard itself hangs."""

import contextlib
import errno
import fcntl
import os
import struct

from .protocol import RequestError

_TIMEOUT_MAX_S = 3600
"""The longest timeout that the guard asks a driver for. No failover timeout is longer."""
_WDIOC_SETTIMEOUT = 0xC0045706
"""The ioctl of linux/watchdog.h that sets the timeout."""


class Watchdog:
    """A device that resets the machine unless it gets a keepalive within its timeout. That is in
    whole seconds, and setting it is a keepalive too. A driver may refuse a value, or round it."""

    def __init__(self, device: str, shortest_s: int) -> None:
        self.shortest_s = shortest_s
        self.asked_s = 0
        """The timeout that the driver has last taken; 0 if that is not known."""
        self.timeout_s = 0
        """The timeout that the driver has set."""
        self.refused: set[int] = set()
        """The timeouts that the driver has refused or rounded up."""
        self.limit_s: int | None = None
        """The timeout, while the driver keeps it below the wish."""
        self.fd = os.open(device, os.O_WRONLY | os.O_CLOEXEC)
        try:
            self.set_timeout(shortest_s)
            if self.timeout_s > shortest_s:
                raise RequestError(f"{device} has no timeout as short as {shortest_s} s")
        except BaseException:
            self.close()
            raise

    def set_timeout(self, seconds: int) -> None:
        """Ask the driver for a timeout, and note the one that it has set. Raises OSError."""
        try:
            set_to = fcntl.ioctl(self.fd, _WDIOC_SETTIMEOUT, struct.pack("i", seconds))
        except OSError as error:
            if error.errno != errno.EINVAL:  # The driver may have either timeout now.
                self.asked_s = 0
                self.timeout_s = max(self.timeout_s, seconds)
            raise
        self.asked_s = seconds
        self.timeout_s = struct.unpack("i", set_to)[0]

    def longest_up_to(self, seconds: int) -> int:
        """Return the longest timeout that is not known to be refused."""
        while seconds in self.refused:
            seconds -= 1
        return seconds

    def fit_timeout(self, at_most_s: int) -> None:
        """Set the longest timeout that the driver has, up to `at_most_s`. Raises OSError."""
        seconds = self.longest_up_to(at_most_s)
        while seconds != self.asked_s or self.timeout_s > seconds:
            try:
                self.set_timeout(seconds)
            except OSError as error:
                if error.errno != errno.EINVAL:
                    raise
            if seconds == self.shortest_s or self.timeout_s <= seconds == self.asked_s:
                break
            self.refused.add(seconds)
            seconds = self.longest_up_to(seconds)
        # The wish alternates between two values, as the lease runs down and is renewed.
        is_limited = self.timeout_s < at_most_s or at_most_s - 1 in self.refused
        limit_s = min(self.timeout_s, self.longest_up_to(at_most_s - 1))
        self.limit_s = limit_s if is_limited else None

    def postpone_reset(self, seconds: float) -> bool:
        """Have the reset come within `seconds`, or after the shortest timeout, but as late as
        possible. If that fails, return False; the previous countdown then goes on."""
        at_most_s = max(self.shortest_s, int(min(seconds, _TIMEOUT_MAX_S)))
        with contextlib.suppress(OSError):  # The guard's own work goes on without the device.
            self.fit_timeout(at_most_s)
        return self.timeout_s <= at_most_s and self.write(b"1")

    def write(self, letter: bytes) -> bool:
        """Write a letter to the device, and return whether it was taken."""
        try:
            return os.write(self.fd, letter) > 0
        except OSError:
            return False

    def close(self) -> None:
        """Disarm and close the device."""
        self.write(b"V")  # The "magic close": only after it does closing disarm the device.
        os.close(self.fd)
