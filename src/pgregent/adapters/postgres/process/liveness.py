"""Asks the kernel whether a server's processes can run."""

import os
from pathlib import Path

from pgregent.adapters.postgres.postmaster import process_stat


def is_stopped(pid: int) -> bool:
    """True if the process is suspended (by SIGSTOP or a debugger) or gone."""
    return (process := process_stat(pid)) is None or process.state in "TtZX"


def machine_is_busy() -> bool:
    """True if there are more runnable processes than CPUs."""
    running = Path("/proc/loadavg").read_text().split()[3].partition("/")[0]
    return int(running) > (os.cpu_count() or 1)
