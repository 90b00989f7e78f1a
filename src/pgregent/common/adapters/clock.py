"""The clocks of the machine."""

import time


class BoottimeClock:
    """See ports.clock.Clock."""

    def now(self) -> float:
        return time.clock_gettime(time.CLOCK_BOOTTIME)

    def epoch(self) -> float:
        return time.time()
