"""Asks the kernel whether a server's processes can run."""

import os
from pathlib import Path


def stopped(pid: int) -> bool:
    """Whether the process is suspended (by SIGSTOP or a debugger) or gone."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text(errors="replace")
    except OSError:
        return True
    return stat.rpartition(")")[2].split()[0] in "TtZX"


def machine_is_busy() -> bool:
    """Whether processes wait for a CPU: more want to run than there are CPUs."""
    running = Path("/proc/loadavg").read_text().split()[3].partition("/")[0]
    return int(running) > (os.cpu_count() or 1)
