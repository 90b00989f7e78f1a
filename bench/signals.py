"""How a benchmark ends when it is told to."""

import signal
import sys


def exit_on_sigterm() -> None:
    """Exit through an exception, as on Ctrl-C, so that every cluster is stopped."""
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
