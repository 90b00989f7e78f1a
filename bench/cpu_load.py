"""Keeps this machine busy."""

import statistics
import subprocess
import time
from pathlib import Path
from typing import Self

_SPIN = "while kill -0 $PPID; do :; done"


def running_processes(seconds: float = 1.0) -> float:
    """Return the average number of runnable processes on this machine."""
    seen: list[int] = []
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        lines = Path("/proc/stat").read_text().splitlines()
        seen.append(next(int(line.split()[1]) for line in lines if line.startswith("procs_run")))
        time.sleep(0.02)
    return statistics.mean(seen) - 1


class BusyProcesses:
    """Processes that only use CPU time. Use as a context manager."""

    def __init__(self) -> None:
        self._running: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._resize(0)

    def top_up(self, load: float) -> None:
        """Measure for a second, then start or end processes so that `load` are runnable."""
        self._resize(min(round(load), len(self._running) + round(load - running_processes())))

    def _resize(self, count: int) -> None:
        while len(self._running) < count:
            # Linux can schedule a session as one group, which would count as a single process.
            self._running.append(subprocess.Popen(["/bin/sh", "-c", _SPIN], start_new_session=True))
        while len(self._running) > max(0, count):
            process = self._running.pop()
            process.kill()
            process.wait()
