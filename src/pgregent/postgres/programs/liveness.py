"""Asks the kernel whether a server's processes can run."""

import os
import re
from pathlib import Path

from pgregent.common.utilities.process_stat import process_stat


def is_stopped(pid: int) -> bool:
    """True if the process is suspended (by SIGSTOP or a debugger) or gone."""
    return (process := process_stat(pid)) is None or process.state in "TtZX"


def scheduling(pid: int) -> tuple[str, int]:
    """Return the process's state as in `ps` (empty if it is gone), and how often it has slept."""
    try:
        status = Path(f"/proc/{pid}/status").read_text(errors="replace")
    except OSError:
        return "", 0
    state = re.search(r"\nState:\s*(\w)", status)
    sleeps = re.search(r"\nvoluntary_ctxt_switches:\s*(\d+)", status)
    return state[1] if state else "", int(sleeps[1]) if sleeps else 0


def machine_is_busy() -> bool:
    """True if there are more runnable processes than CPUs."""
    running = Path("/proc/loadavg").read_text().split()[3].partition("/")[0]
    return int(running) > (os.cpu_count() or 1)
